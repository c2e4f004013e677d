import tseslint from "typescript-eslint";

export default [{ ignores: ["dist", "src/work_pb.ts", "src/worker.ts"] }, ...tseslint.configs.recommended];
