// Finds the postrider command: in the package for this platform, in the folder bin of a library
// that was installed from a clone, or in PATH.
//
// "npm pack" runs the script "prepare", also in npm 12, unless ignore-scripts is set. Such a tarball
// has the command only for the platform that packed it, so on another platform the one in PATH is used.
import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join, resolve } from "node:path";

const platform = `${process.platform}-${process.arch}`;
const program = process.platform === "win32" ? "postrider.exe" : "postrider";

export const installHint = "install the library with its optional dependencies, or from a clone with Go 1.27, or put postrider in PATH";

export function findCommand(): string | undefined {
  // The search includes the application, because this library may be a link or part of a bundle.
  const starts = [...(typeof __filename === "string" ? [__filename] : []), process.argv[1] ?? "index.js", "index.js"];
  const libraries = locate("postrider/package.json", starts);
  return [
    ...locate(`@postrider/bin-${platform}/${program}`, [...libraries, ...starts]),
    ...libraries.map((manifest) => join(manifest, "../bin", platform, program)),
    ...(process.env.PATH ?? "").split(delimiter).filter(Boolean).map((folder) => resolve(folder, program)),
  ].find(isCommand);
}

function locate(name: string, starts: string[]): string[] {
  return starts.flatMap((start) => {
    try {
      return [createRequire(resolve(start)).resolve(name)];
    } catch {
      return [];
    }
  });
}

// Package managers put this library's launcher into PATH, as a link or as a short script that names it.
function isCommand(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    const file = statSync(path);
    return file.isFile() && (file.size > 65_536 || !readFileSync(path, "utf8").includes("postrider-launcher"));
  } catch {
    return false;
  }
}
