import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommendedTypeChecked,
  { languageOptions: { parserOptions: { projectService: true } } },
  // Store methods take a callback, as express-session declares them, and also return a promise.
  { rules: { "@typescript-eslint/no-misused-promises": ["error", { checksVoidReturn: { inheritedMethods: false } }] } },
];
