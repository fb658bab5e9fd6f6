package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.List;

/**
 * The SQL of Postrider's tables. For the default names, the jar also has files for migration tools:
 *
 * <ul>
 *   <li>Flyway: {@code db/postrider/flyway/} and then postgresql, mysql, mariadb, sqlite or h2
 *   <li>Liquibase: {@code db/postrider/liquibase/changelog.xml}
 * </ul>
 */
public final class Migrations {
  static final String SEPARATOR = "\n-- next statement\n";

  private Migrations() {}

  /** Returns the statements that create all tables in an existing schema. Run them in one transaction. */
  public static List<String> statements(Dialect dialect, Names names) {
    try (InputStream in = Migrations.class.getResourceAsStream("/" + resource(dialect))) {
      if (in == null) {
        throw new IllegalStateException(resource(dialect) + " is missing from the class path");
      }
      return List.of(names.expand(dialect, new String(in.readAllBytes(), UTF_8)).split(SEPARATOR, -1));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static String resource(Dialect dialect) {
    return "io/github/postrider/" + Texts.lower(dialect.name()) + ".sql";
  }
}
