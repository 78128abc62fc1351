// The ESLint rules of .ci/lint-scripts, which sets NODE_PATH to the installed packages.

const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" } },
  { ignores: ["node/tools/src/dashboard/page/**"], languageOptions: { globals: globals.node } },
  // Browser tests pass functions to the page.
  { files: ["node/tests/clients/**"], languageOptions: { globals: globals.browser } },
  {
    // The scripts of the dashboard's page share one scope, so only tsc can resolve their names.
    files: ["node/tools/src/dashboard/page/**/*.js"],
    languageOptions: { sourceType: "script" },
    rules: {
      "no-undef": "off",
      "no-unused-vars": ["error", { vars: "local" }],
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({
          property,
          message: "Insert text with textContent, because keys and names can contain markup.",
        })),
      ],
    },
  },
];
