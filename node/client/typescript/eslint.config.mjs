import { createNodeResolver, importX } from "eslint-plugin-import-x";
import tseslint from "typescript-eslint";

// The packages have no import cycle at run time. Imports of types do not count.
const acyclicImports = {
  files: ["node/client/typescript/src/**/*.ts", "node/client/typescript/quorate/src/**/*.ts"],
  plugins: { "import-x": importX },
  settings: {
    "import-x/extensions": [".ts"],
    "import-x/resolver-next": [createNodeResolver({ extensionAlias: { ".js": [".ts"] } })],
  },
  rules: {
    "import-x/no-cycle": ["error", { ignoreExternal: true }],
    "import-x/no-self-import": "error",
    // no-cycle silently skips an import that it cannot resolve.
    "import-x/no-unresolved": ["error", { ignore: ["^[^.]"] }],
  },
};

const generated = ["**/dist", "node/client/typescript/src/work_pb.ts"];
const olderThanTheLinter = [
  "cmd/quorate/internal/coding/opencode.js",
  "node/client/typescript/src/worker.ts",
  "node/internal/server/console/ui/console.js",
];

export default [
  { ignores: [...generated, ...olderThanTheLinter] },
  ...tseslint.configs.recommended,
  acyclicImports,
];
