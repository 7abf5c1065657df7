import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  // The server concatenates these files, so they share their top-level names without importing them.
  { files: ["src/**/*.js"], languageOptions: { sourceType: "script", globals: globals.browser } },
];
