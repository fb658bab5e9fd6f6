// In the launcher's tests, scripts stand in for the command.
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { launch, migrated, project } from "./processes.js";
import { scratch, sdk } from "./world.js";

const packaged = `node_modules/@postrider/bin-${process.platform}-${process.arch}/postrider`;

function installed() {
  const directory = scratch();
  for (const name of ["dist", "package.json"]) cpSync(join(sdk, name), join(directory, "node_modules/postrider", name), { recursive: true });
  const launcher = join(directory, "node_modules/postrider/dist/postrider-launcher.js");
  function script(name: string, text: string) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text, { mode: 0o755 });
  }
  return { directory, launcher, script };
}

test("the launcher prefers a package to a clone's build and to PATH, and never runs itself", () => {
  const { directory, launcher, script } = installed();
  const places = [`node_modules/postrider/${packaged}`, packaged, `node_modules/postrider/bin/${process.platform}-${process.arch}/postrider`, "path/postrider"];
  for (const place of places) script(place, `#!/bin/sh\necho ${place} "$1"; exit 3`);
  script("shim/postrider", `#!/bin/sh\necho ${launcher}`);
  symlinkSync(launcher, join(directory, "postrider"));
  const run = () => spawnSync(process.execPath, [launcher, "a  b"], { env: { PATH: `${directory}:${directory}/shim:${directory}/path` }, cwd: directory, encoding: "utf8" });

  for (const place of places) {
    expect(run()).toMatchObject({ status: 3, stdout: `${place} a  b\n`, stderr: "" });
    rmSync(join(directory, place));
  }
  expect(run()).toMatchObject({ status: 127, stderr: expect.stringContaining("was not found (hint: install") });
});

test("the launcher passes signals on, and ends with the command", async () => {
  const { directory, launcher, script } = installed();
  script(packaged, `#!/usr/bin/env node
    for (const signal of ["SIGHUP", "SIGINT"]) process.on(signal, () => console.log(signal));
    process.on("SIGTERM", () => process.exit(4)).stdin.resume();
    console.log("ready");`);
  const app = launch(directory, launcher);
  for (const [line, signal] of [["ready", "SIGHUP"], ["SIGHUP", "SIGINT"], ["SIGINT", "SIGTERM"]] as const) {
    await app.lines.until((lines) => lines.includes(line));
    app.child.kill(signal);
  }
  expect(await app.exited).toBe(4);
});

test.each([["esm", "bundle.mjs"], ["cjs", "bundle.cjs"]])("a bundle in the format %s has one copy of the library, and runs the relay", async (format, bundle) => {
  const directory = project();
  rmSync(join(directory, "bin/postrider"));
  writeFileSync(join(directory, "required.cjs"), 'exports.RelayError = require("postrider/relay").RelayError;');
  writeFileSync(join(directory, "app.mjs"), `
    import { RelayError, startRelay } from "postrider/relay";
    import { RelayError as Required } from "./required.cjs";
    startRelay({ database: "${migrated(directory)}", handler() {} }).then((relay) => relay.stop()).then(() => console.log(RelayError === Required));`);
  const esbuild = launch(directory, join(sdk, "node_modules/.bin/esbuild"), "app.mjs", "--bundle", "--platform=node", `--format=${format}`, `--outfile=${bundle}`);
  expect(await esbuild.exited).toBe(0);
  const [line] = await launch(directory, "node", bundle).lines.until((lines) => lines.length);
  expect(line).toBe("true");
});
