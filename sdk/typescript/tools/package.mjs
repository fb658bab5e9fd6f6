// Writes the tarball of the built library, and one for each platform's command. With several
// platforms, or in a release, which sets REGISTRY, the library has those as optional dependencies.
// Otherwise it has none, because "npm ci" fails on an optional dependency that no registry has,
// and the command's tarball can also be installed alone.
//
//   node package.mjs DIR VERSION OS/ARCH=BINARY...
import { execFileSync } from "node:child_process";
import { chmodSync, cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const [out, version, ...commands] = process.argv.slice(2);
const sdk = fileURLToPath(new URL("..", import.meta.url));
const library = JSON.parse(readFileSync(join(sdk, "package.json"), "utf8"));

/**
 * @param {string} tarball
 * @param {object} manifest
 * @param {(folder: string) => void} addFiles
 */
function pack(tarball, manifest, addFiles) {
  const folder = mkdtempSync(join(tmpdir(), "postrider-"));
  try {
    for (const name of ["LICENSE", "NOTICE"]) cpSync(join(sdk, "../..", name), join(folder, name));
    writeFileSync(join(folder, "package.json"), `${JSON.stringify({ ...manifest, version }, null, 2)}\n`);
    addFiles(folder);
    const packed = execFileSync("npm", ["pack", "--loglevel=error"], { cwd: folder, encoding: "utf8" });
    cpSync(join(folder, packed.trim()), join(out, tarball));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const asDependencies = commands.length > 1 || Boolean(process.env.REGISTRY);
const optionalDependencies = {};
for (const command of commands) {
  const [, goos, goarch, binary] = /^(\w+)\/(\w+)=(.*)/.exec(command);
  const os = goos.replace("windows", "win32");
  const cpu = goarch.replace("amd64", "x64");
  const file = os === "win32" ? "postrider.exe" : "postrider";
  // The command is static, so the package names no libc. Yarn must unpack it to run it.
  const manifest = {
    name: `@postrider/bin-${os}-${cpu}`,
    description: `The postrider command for ${os} on ${cpu}`,
    license: library.license,
    repository: library.repository,
    os: [os],
    cpu: [cpu],
    preferUnplugged: true,
    bin: asDependencies ? undefined : { postrider: file },
  };
  pack(`postrider-bin-${version}-${os}-${cpu}.tgz`, manifest, (folder) => {
    const program = join(folder, file);
    cpSync(binary, program, { dereference: true });
    chmodSync(program, 0o755);
  });
  if (asDependencies) optionalDependencies[manifest.name] = version;
}

const published = { ...library, files: ["dist", "NOTICE"], scripts: undefined, devDependencies: undefined, overrides: undefined, optionalDependencies };
pack(`postrider-${version}.tgz`, published, (folder) => {
  for (const name of ["dist", "README.md"]) cpSync(join(sdk, name), join(folder, name), { recursive: true });
  rmSync(join(folder, "dist/.stamp"));
});
