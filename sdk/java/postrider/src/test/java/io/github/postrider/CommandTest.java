package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class CommandTest {
  private final InputStream packed = new ByteArrayInputStream("#!/bin/sh\nexit 7\n".getBytes(UTF_8));

  @Test
  void eachPlatformHasItsResource() {
    assertEquals("/postrider-bin/linux-arm64/postrider", Command.resource("Linux", "aarch64"));
    assertEquals("/postrider-bin/darwin-amd64/postrider", Command.resource("Mac OS X", "x86_64"));
    assertEquals("/postrider-bin/windows-amd64/postrider.exe", Command.resource("Windows Server 2022", "amd64"));
  }

  @Test
  void theCopyRunsAndIsRemoved(@TempDir Path temporary) throws IOException, InterruptedException {
    try (Command command = Command.unpack(packed, temporary, "postrider")) {
      assertEquals(7, new ProcessBuilder(command.path()).start().waitFor());
    }
    assertArrayEquals(new String[0], temporary.toFile().list());
  }

  @Test
  void aStartOnWindowsRemovesTheCopiesOfEarlierStarts(@TempDir Path temporary) throws IOException {
    for (String folder : new String[] {"postrider-bin-17", "postrider-bin-1.2.3"}) {
      Files.createFile(Files.createDirectory(temporary.resolve(folder)).resolve("postrider.exe"));
    }
    Command.unpack(packed, temporary, "postrider.exe").close();
    assertArrayEquals(new String[] {"postrider-bin-1.2.3"}, temporary.toFile().list());
  }

  @Test
  void withoutATemporaryFolderTheCommandComesFromPath(@TempDir Path temporary) throws IOException {
    try (Command command = Command.unpack(packed, temporary.resolve("missing"), "postrider")) {
      assertEquals("postrider", command.path());
    }
  }
}
