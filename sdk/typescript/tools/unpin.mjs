// Moves the drivers and frameworks in package.json and its lock file to their newest releases.
// "make test-newest" runs this in a copy of the checkout.
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";

// Our own tools keep their versions, and so do the aliases, each of which stands for one version.
const kept = /^(esbuild|typescript|vite|vitest|@prisma\/schema-engine-wasm)$|eslint|-(old|next)$/;
// These are Prisma 7. Later versions have their client in @prisma/orm-postgres.
const prisma7 = /^(prisma$|@prisma\/(client|adapter-|driver-))/;

const manifest = JSON.parse(readFileSync("package.json", "utf8"));
for (const name of Object.keys(manifest.devDependencies)) {
  if (!kept.test(name)) manifest.devDependencies[name] = prisma7.test(name) ? "7" : "latest";
}
manifest.overrides.typeorm.ioredis = "$ioredis"; // No test uses this optional peer, or mongodb, through TypeORM.
writeFileSync("package.json", JSON.stringify(manifest, null, 2));
rmSync("package-lock.json");
execFileSync("npm", ["install", "--package-lock-only", "--ignore-scripts", "--no-audit", "--no-fund"], { stdio: "inherit" });
