package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class SchemaChoiceTest {
  @TestFactory
  Stream<DynamicTest> schemaVectors() throws IOException {
    return Vectors.each("schemas", vector -> {
      var names = new Names(vector.path("schema").asText(), "", "", "");
      String writes = vector.get("writes").asText();
      assertEquals('"' + writes + "\".\"outbox\"", names.expand(SqlDialect.POSTGRES, "{{outbox}}"));

      var choice = new SchemaChoice();
      choice.noteWriter(names);
      assertEquals(List.of("--writer-schema=" + writes), choice.relayOptions());

      boolean warns = SchemaChoice.warning(names, vector.path("search_path").asText("public")).isPresent();
      assertEquals(vector.get("migration").asText(), warns ? "warn" : "accept");
    });
  }

  @Test
  void aRelayGetsAllWritersOrNone() {
    var choice = new SchemaChoice();
    for (int count = 1; count <= 1000; count++) {
      choice.noteWriter(new Names("tenant_" + count, "", "", ""));
      assertEquals(count <= 100 ? count : 0, choice.relayOptions().size());
    }
  }
}
