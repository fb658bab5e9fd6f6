import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { applicationName } from "../src/application-name.js";
import { scratch } from "./world.js";

test.each([
  ["its script", "shop/dist/server.js", "", "shop/dist/server"],
  ["its folder", "shop", "", "shop/dist/server"],
  ["pm2", "node_modules/pm2/lib/ProcessContainerFork.js", "shop/dist/server.js", "shop/dist/server"],
  ["pm2's cluster", "node_modules/pm2/lib/ProcessContainer.js", "shop/dist/server.js", "shop/dist/server"],
  ["npm under pm2", "shop/dist/server.js", "bin/npm", "shop/dist/server"],
  ["a framework's link", "shop/node_modules/.bin/next", "", "shop/next"],
  ["a framework's script", "shop/node_modules/next/dist/bin/next", "", "shop/next"],
])("an application that is started by %s has its own name", (_, started, managed, name) => {
  const root = scratch();
  for (const [folder, name] of [["shop", "shop"], ["node_modules/pm2", "pm2"], ["shop/node_modules/next", "next"]] as const) {
    mkdirSync(join(root, folder, "dist"), { recursive: true });
    writeFileSync(join(root, folder, "package.json"), JSON.stringify({ name, main: "dist/server.js" }));
    writeFileSync(join(root, folder, "dist/server.js"), "");
  }
  expect(applicationName({ argv: ["node", join(root, started)], env: managed ? { pm_exec_path: join(root, managed) } : {} })).toBe(name);
});
