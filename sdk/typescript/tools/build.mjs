// Compiles src into dist, unless dist is current. npm runs this file with --command when a project
// installs the library by its path. Go then builds the command into bin, if it can.
import { execFileSync, execSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { chmodSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const manifest = JSON.parse(readFileSync("package.json", "utf8"));

/**
 * Runs the compiler without @types, which a fresh clone lacks. npm installs no development
 * dependencies for a linked folder, so it may have to fetch the compiler too.
 * @param {string[]} options
 */
function tsc(...options) {
  const args = ["-p", "tsconfig.build.json", "--noCheck", "--types", "null", "--typeRoots", "src", ...options];
  const installed = "node_modules/typescript/bin/tsc";
  if (existsSync(installed)) execFileSync(process.execPath, [installed, ...args], { stdio: "inherit" });
  else execSync(`npm exec --yes --package typescript@${manifest.devDependencies.typescript} -- tsc ${args.join(" ")}`, { stdio: "inherit" });
}

// A program must have one class for each error and one counter for ids, even if it uses both import
// and require. Node.js therefore gets CommonJS, which the .mjs files export again. Bundlers get
// ES modules through the condition "module", because an ESM bundle cannot require Node's own modules.
function compile() {
  const inputs = [...readdirSync("src").sort().map((name) => `src/${name}`), "tsconfig.build.json", "package.json", "tools/build.mjs"];
  const stamp = inputs.reduce((hash, file) => hash.update(readFileSync(file)), createHash("sha256")).digest("hex");
  const isCurrent = () => existsSync("dist/.stamp") && readFileSync("dist/.stamp", "utf8") === stamp;
  if (isCurrent()) return;

  const out = `dist.${process.pid}`;
  tsc("--outDir", out);
  tsc("--outDir", `${out}/esm`, "--module", "preserve", "--declaration", "false");
  writeFileSync(`${out}/esm/package.json`, JSON.stringify({ type: "module", sideEffects: manifest.sideEffects }));
  for (const conditions of Object.values(manifest.exports).filter((entry) => entry.import)) {
    const name = conditions.import.slice("./dist/".length, -".mjs".length);
    for (const extension of ["mjs", "d.mts"]) writeFileSync(`${out}/${name}.${extension}`, `export * from "./${name}.js";\n`);
  }
  for (const program of Object.values(manifest.bin)) chmodSync(program.replace("dist", out), 0o755);
  writeFileSync(`${out}/.stamp`, stamp);

  if (isCurrent()) {
    rmSync(out, { recursive: true }); // Another process has built it meanwhile.
  } else {
    rmSync("dist", { recursive: true, force: true });
    renameSync(out, "dist");
  }
}

/**
 * The flags are those of "make demo", so that both use the same compiled packages.
 * @returns {boolean} whether bin has the command of this source
 */
function buildCommand() {
  if (process.env.SKIP_POSTRIDER_COMMAND) return false;
  // The folder names the platform, because the library may be packed or copied for another.
  const binary = resolve("bin", `${process.platform}-${process.arch}`, process.platform === "win32" ? "postrider.exe" : "postrider");
  const { status, error } = spawnSync("go", ["build", "-trimpath", "-ldflags", "-s -w", "-o", binary], {
    cwd: "../../cmd/postrider",
    env: { GOGC: "400", GOMEMLIMIT: "2GiB", ...process.env, GOOS: "", GOARCH: "", GOWORK: resolve("../../go.work") },
    stdio: "inherit",
  });
  if (status !== 0 && !error) console.warn("warning: Go could not build the command, so this is only the library");
  return status === 0;
}

compile();
if (process.argv.includes("--command")) {
  const built = buildCommand();
  // The command of an earlier install would hide a newer one in PATH.
  if (!built) rmSync("bin", { recursive: true, force: true });
}
