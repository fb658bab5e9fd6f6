package io.github.postrider;

import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import org.jspecify.annotations.Nullable;

/**
 * Keeps writers, migrations and relays on the same outbox in PostgreSQL.
 *
 * <p>An outbox is in the schema that is named, and otherwise in "public", whatever the connection's schema is.
 * The relay judges that choice at its start. The cases are in sdk/vectors/schemas.json.
 */
final class SchemaChoice {
  static final SchemaChoice OF_PROCESS = new SchemaChoice();

  private static final String DEFAULT = SqlDialect.POSTGRES.defaultSchema();
  private static final int MAX_WRITERS = 100; // Each is an argument of the relay, and every tenant may have one.

  private final Set<String> writers = new TreeSet<>();

  synchronized void noteWriter(Names names) {
    if (writers.size() <= MAX_WRITERS) {
      writers.add(names.schema().isEmpty() ? DEFAULT : names.schema());
    }
  }

  /** Tells a relay where this process writes. An incomplete list would mislead it. */
  synchronized List<String> relayOptions() {
    return writers.size() > MAX_WRITERS ? List.of() : writers.stream().map("--writer-schema="::concat).toList();
  }

  /** Returns the warning for a migration on a connection with this current schema. */
  static Optional<String> warning(Names names, @Nullable String current) {
    if (!names.schema().isEmpty() || current == null || current.equals(DEFAULT)) {
      return Optional.empty();
    }
    return Optional.of(("the current schema is \"%1$s\", but no schema is named, so Postrider's tables are in \"%2$s\","
        + " where other applications may use them too (hint: set the schema of Names, or postrider.schema in Spring,"
        + " to \"%1$s\" for separate tables, or to \"%2$s\" to keep these)").formatted(current, DEFAULT));
  }
}
