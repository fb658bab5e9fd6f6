package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

class MigrationGeneratorTest {
  private static final String FILE = "-- +goose Up\r\nCREATE TABLE t (a int);\r\n-- +goose Down\r\nDROP TABLE t;\r\n";

  @Test
  void theUpSectionEndsAtTheMarker() {
    assertEquals(List.of("-- +goose Up", "CREATE TABLE t (a int);"), MigrationGenerator.upSection("1.sql", FILE.lines().toList()));
  }

  @Test
  void aMissingMarkerIsAnError() {
    for (String marker : List.of("-- +goose Up", "-- +goose Down")) {
      List<String> lines = FILE.replace(marker, "").lines().toList();
      String message = assertThrows(IllegalArgumentException.class, () -> MigrationGenerator.upSection("1.sql", lines)).getMessage();
      assertTrue(message.startsWith("migration 1.sql: want the line"), message);
    }
  }
}
