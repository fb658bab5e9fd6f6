package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.sql.SQLException;
import java.util.Map;
import org.junit.jupiter.api.Test;

class InboxGuardsTest extends DatabaseFixture {
  private final Inbox inbox = Inbox.builder("billing").versions(Inbox.Versions.SKIP_STALE).build();

  // MariaDB reports a failed CHECK of a single row even under IGNORE, but not a failed foreign key.
  @Test
  void aRowThatAForeignKeyRefusesIsNoDuplicate() throws SQLException {
    assumeTrue(database.name().equals("MARIADB"), "InboxTest tries a CHECK");
    execute("CREATE TABLE known (PRIMARY KEY (consumer)) SELECT consumer FROM inbox");
    execute("ALTER TABLE inbox ADD CONSTRAINT picky FOREIGN KEY (consumer) REFERENCES known (consumer)");
    try {
      assertThrows(SQLException.class, () -> inbox.claim(connection, Testing.received(ORDER)));
    } finally {
      execute("ALTER TABLE inbox DROP FOREIGN KEY picky");
      execute("DROP TABLE known");
    }
  }

  // MySQL would cut the subject, and never find its version again.
  @Test
  void aLongSubjectIsRefusedWhereItWouldBeCut() throws SQLException {
    claim("topic", "t".repeat(2550), "k");
    claim("key", "t", "k".repeat(10240));
  }

  private void claim(String longField, String topic, String key) throws SQLException {
    var event = new Received(topic, Map.of("id", longField, "subject", key, "subjectversion", "1"), Map.of(), "", null);
    if (SqlDialect.of(connection) == SqlDialect.MYSQL) {
      assertEquals(longField, assertThrows(ValidationException.class, () -> inbox.claim(connection, event)).field());
    } else {
      assertTrue(inbox.claim(connection, event));
    }
  }
}
