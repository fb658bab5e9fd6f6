import { spawnSync } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { scratch, sdk } from "./world.js";

test("the guide's snippets, the example and types.ts compile against the built declarations", () => {
  const directory = scratch();
  symlinkSync(join(sdk, "node_modules"), join(directory, "node_modules"));
  const guide = readFileSync(join(sdk, "../../docs/guides/typescript.md"), "utf8");
  const snippets = Array.from(guide.matchAll(/^```ts\n([^]*?)^```/gm), ([, code], i) => {
    writeFileSync(join(directory, `snippet${i}.mts`), code!);
    return `snippet${i}.mts`;
  });
  expect(snippets.length).toBeGreaterThan(5);
  const paths = { postrider: [join(sdk, "dist/index.d.mts")], "postrider/*": [join(sdk, "dist/*.d.mts")] };
  writeFileSync(join(directory, "tsconfig.json"), JSON.stringify({
    compilerOptions: { strict: true, noEmit: true, skipLibCheck: true, target: "es2022", lib: ["es2023"], module: "preserve", types: ["node"], paths },
    files: [...snippets, ...["test/guide.d.ts", "test/types.ts", "examples/tickets.ts"].map((name) => join(sdk, name))],
  }));
  const { status, stdout } = spawnSync(join(sdk, "node_modules/.bin/tsc"), ["-p", directory], { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 0, stdout: "" });
});
