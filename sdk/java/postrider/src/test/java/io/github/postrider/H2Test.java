package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Instant;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class H2Test {
  @Test
  void isNoPublicDialect() throws SQLException {
    assertEquals(List.of(Dialect.POSTGRES, Dialect.MYSQL, Dialect.SQLITE), List.of(Dialect.values()));
    try (Connection connection = DriverManager.getConnection("jdbc:h2:mem:")) {
      assertThrows(PostriderException.class, () -> Dialect.of(connection));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {
    "", ";MODE=PostgreSQL;DATABASE_TO_LOWER=TRUE", ";MODE=MySQL", ";MODE=MariaDB;DATABASE_TO_UPPER=FALSE"
  })
  void writesAndAppliesInEachMode(String mode) throws SQLException {
    var names = new Names("events", "", "", "");
    Event event = Event.builder("orders").key(17).type("paid").payload(new byte[1 << 20]).header("note", "a")
        .subjectVersion(2).availableAt(Instant.parse("2030-01-01T00:00:00Z")).build();
    try (Connection connection = DriverManager.getConnection("jdbc:h2:mem:" + mode)) {
      Testing.createTables(connection, names);
      connection.setAutoCommit(false);
      UUID id = Outbox.builder().names(names).build().write(connection, event);
      Event stored = Testing.written(connection, names).get(0);
      assertEquals(List.of(id, "17", event.headers(), event.availableAt()),
          List.of(stored.id(), stored.key(), stored.headers(), stored.availableAt()));
      assertArrayEquals(event.payload(), stored.payload());

      Inbox inbox = Inbox.builder("billing").names(names).versions(Inbox.Versions.SKIP_STALE).build();
      Received received = Testing.received(stored);
      assertThrows(IOException.class, () -> inbox.process(connection, received, (c, e) -> {
        throw new IOException("planned");
      }));
      assertTrue(inbox.claim(connection, received));
      assertFalse(inbox.claim(connection, received));
      assertFalse(inbox.claim(connection, Testing.received(event.toBuilder().subjectVersion(1).build())));

      connection.rollback();
      assertEquals(List.of(), Testing.written(connection, names));
    }
  }
}
