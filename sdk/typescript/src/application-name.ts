// Names the application to the other relays, because most handlers have no name of their own.
import { readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, relative, resolve, sep } from "node:path";

type Started = Pick<NodeJS.Process, "argv" | "env">;

/** Returns the package's name and the entry script, which are the same in all replicas, wherever they are installed. */
export function applicationName(started: Started): string {
  const script = entryScript(started);
  const bare = (path: string) => path.replace(/\.[cm]?[jt]s$/, "").split(sep);
  for (let directory = script; ; directory = dirname(directory)) {
    try {
      const { name } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as { name?: string };
      if (name) return [name, ...bare(relative(directory, script))].filter(Boolean).join("/");
    } catch {
      // The package may begin further up.
    }
    if (directory === dirname(directory)) return bare(basename(script)).join("");
  }
}

function entryScript({ argv: [, first = "index"], env }: Started): string {
  // pm2 loads each application from a script of its own. Other programs only inherit its variable.
  let script = resolve((basename(first).startsWith("ProcessContainer") && env.pm_exec_path) || first);
  try {
    if (statSync(script).isDirectory()) script = createRequire(script).resolve(script + sep);
  } catch {
    // Node also accepts a script without its extension.
  }
  // A framework's command is the same in all applications, so it counts as a script of the one that installed it.
  const installed = script.indexOf(`${sep}node_modules${sep}`);
  return installed < 0 ? script : join(script.slice(0, installed + 1), basename(script));
}
