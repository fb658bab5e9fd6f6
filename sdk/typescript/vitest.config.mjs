import { fileURLToPath } from "node:url";

const source = fileURLToPath(new URL("src", import.meta.url));

export default {
  resolve: { alias: [{ find: /^postrider$/, replacement: `${source}/index.ts` }, { find: /^postrider\/(.*)/, replacement: `${source}/$1.ts` }] },
  test: {
    // The files share their databases, and one process loads each driver only once.
    pool: "forks",
    maxWorkers: 1,
    isolate: false,
    // This file needs a Redis server that it may kill.
    exclude: ["**/node_modules/**", ...(process.env.SDK_TEST_REDIS ? [] : ["test/bullmq.test.ts"])],
    cache: false,
    testTimeout: 300_000,
    hookTimeout: 300_000,
    env: { TZ: "Asia/Kathmandu" }, // A time that is sent without its zone arrives wrong.
  },
};
