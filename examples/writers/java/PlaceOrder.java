import module java.sql;

/**
 * Places an order: the row and its event, in one transaction.
 *
 * <pre>JDBC_URL=jdbc:postgresql://... java -cp postgresql.jar PlaceOrder.java ID CENTS</pre>
 */
void main(String[] args) throws Exception {
  long id = Long.parseLong(args[0]);
  long cents = Long.parseLong(args[1]);

  // Closing a connection rolls back what was not committed.
  try (Connection db = DriverManager.getConnection(System.getenv("JDBC_URL"))) {
    db.setAutoCommit(false);
    try (PreparedStatement row = db.prepareStatement("INSERT INTO orders (id, cents) VALUES (?, ?)")) {
      row.setLong(1, id);
      row.setLong(2, cents);
      row.executeUpdate();
    }
    try (PreparedStatement event = db.prepareStatement("SELECT outbox_write('orders', ?, 'order.placed', ?)")) {
      event.setString(1, Long.toString(id));
      event.setString(2, "{\"id\": %d, \"cents\": %d}".formatted(id, cents));
      event.execute();
    }
    db.commit();
  }
}
