import tseslint from "typescript-eslint";

export default [{ ignores: ["**/dist", "**/typescript/src/work_pb.ts", "**/typescript/src/worker.ts"] }, ...tseslint.configs.recommended];
