package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Random;

/**
 * Compares a write with a hand-written INSERT of the same event. The two take turns on one connection, and
 * each commits. "scripts/sdk-java.sh bench" runs it.
 */
final class WriteBenchmark {
  private static final int WARM_UP = 15_000;
  private static final int MEASURED = 10_000;
  private static final byte[] PAYLOAD = ("{\"note\":\"" + "x".repeat(245) + "\"}").getBytes(UTF_8);

  private interface Writer {
    void write(String key) throws SQLException;
  }

  /** The times of one writer, in nanoseconds. */
  private static final class Samples {
    final List<Long> write = new ArrayList<>();
    final List<Long> withCommit = new ArrayList<>();

    void take(Connection connection, Writer writer) throws SQLException {
      String key = "order-" + write.size();
      long start = System.nanoTime();
      writer.write(key);
      long written = System.nanoTime();
      connection.commit();
      withCommit.add(System.nanoTime() - start);
      write.add(written - start);
    }
  }

  private WriteBenchmark() {}

  /** Takes the JDBC URL of an empty database. */
  public static void main(String[] args) throws SQLException {
    try (Connection connection = DriverManager.getConnection(args[0])) {
      // Tables of its own keep the events away from any relay.
      var names = new Names("", "", "bench_outbox", "bench_inbox");
      Testing.createTables(connection, names);
      connection.setAutoCommit(false);
      Outbox outbox = Outbox.builder().names(names).build();
      Writer library = key -> outbox.write(connection,
          Event.builder("orders").key(key).type("order.placed").payload(PAYLOAD).build());
      List<Writer> writers = List.of(library, byHand(connection));
      List<Samples> samples = List.of(new Samples(), new Samples());
      var random = new Random(1); // A fixed order could keep step with the database's page splits.
      for (int i = 0; i < WARM_UP + MEASURED; i++) {
        int first = random.nextInt(2);
        samples.get(first).take(connection, writers.get(first));
        samples.get(1 - first).take(connection, writers.get(1 - first));
      }
      String product = connection.getMetaData().getDatabaseProductName();
      report(product + ", write", samples.get(0).write, samples.get(1).write);
      report(product + ", write and commit", samples.get(0).withCommit, samples.get(1).withCommit);
    }
  }

  /** Returns the shortest INSERT, which leaves the id and all other columns to their defaults. */
  private static Writer byHand(Connection connection) throws SQLException {
    String column = SqlDialect.of(connection).quote("key");
    String sql = "INSERT INTO bench_outbox (topic, " + column + ", type, payload) VALUES (?, ?, ?, ?)";
    return key -> {
      try (PreparedStatement statement = connection.prepareStatement(sql)) {
        statement.setString(1, "orders");
        statement.setString(2, key);
        statement.setString(3, "order.placed");
        statement.setBytes(4, PAYLOAD);
        statement.executeUpdate();
      }
    };
  }

  private static void report(String title, List<Long> library, List<Long> byHand) {
    System.out.printf(Locale.ROOT, "%-30s library %7.1f us, by hand %7.1f us, ratio %.2f%n",
        title, median(library) / 1e3, median(byHand) / 1e3, median(library) / median(byHand));
  }

  private static double median(List<Long> samples) {
    return (double) samples.stream().skip(WARM_UP).sorted().toList().get(MEASURED / 2);
  }
}
