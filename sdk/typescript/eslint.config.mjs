import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  { ignores: ["dist", "dist.*"] },
  js.configs.recommended,
  ...typescript.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(["Buffer", "URL", "console", "crypto", "performance", "process"].map((name) => [name, "readonly"])) },
    rules: { "max-lines": ["error", 400], eqeqeq: ["error", "smart"] },
  },
  {
    // A forgotten await is how an event leaves its transaction.
    files: ["src/*.ts"],
    languageOptions: { parserOptions: { project: "tsconfig.build.json", tsconfigRootDir: import.meta.dirname } },
    rules: { "@typescript-eslint/no-floating-promises": "error", "@typescript-eslint/no-misused-promises": "error" },
  },
  { files: ["**/*.cjs"], rules: { "@typescript-eslint/no-require-imports": "off" }, languageOptions: { globals: { require: "readonly" } } },
];
