// Follows the first section of docs/guides/typescript.md in a new Express project.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { launch, project } from "./processes.js";
import { sdk } from "./world.js";

test("after the install, a handled event takes one file and two commands", async () => {
  const section = readFileSync(join(sdk, "../../docs/guides/typescript.md"), "utf8").split(/^## /m)[1]!;
  const [install, file, commands, ...more] = Array.from(section.matchAll(/^```\w+\n([^]*?)\n```/gm), ([, code]) => code!);
  const [migrate, start, ...further] = commands!.split("\n").map((line) => line.split(" ") as [string, ...string[]]);
  expect([...more, ...further]).toEqual([]);

  const directory = project(.../^npm install \S+\/sdk\/typescript (.*)/m.exec(install!)![1]!.split(" "));
  // Only the port differs from the guide, because 3000 may be taken.
  const listen = 'app.listen(3000, "127.0.0.1")';
  expect(file).toContain(listen);
  const program = file!.replace(listen, 'app.listen(0, "127.0.0.1", function () { console.log("port", this.address().port); })');
  writeFileSync(join(directory, /Save this as `(.*?)`/.exec(section)![1]!), program);
  expect(await launch(directory, ...migrate!).exited).toBe(0);
  const app = launch(directory, ...start!);
  await app.lines.until((lines) => lines.includes(/The application prints `(.*?)`/.exec(section)![1]!));

  const response = await fetch(`http://127.0.0.1:${(await app.numbers("port"))[0]}/orders/pen`, { method: "POST" });
  expect(await response.json()).toEqual({ id: 2 });
  await app.lines.until((lines) => lines.includes("handled order.placed { item: 'pen' }"));
});
