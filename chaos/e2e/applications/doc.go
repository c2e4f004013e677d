// Package applications tests programs that use the SDKs, as real processes on a secure three-node
// cluster: the examples in docs/examples, workers under repeated SIGKILL, and the features that only
// the Python SDK has. It has only tests. A language is skipped if its tools are missing.
//
// # Tests
//
//   - The three SDKs behave alike through lost responses, key rotations and a node kill. None repeats a finished step
//     after a SIGKILL, a handoff, changed code or a move to another language. Run
//     "go test -tags e2e ./node/client/internal/conformance -run Conformance".
//   - A bad task does not terminate a worker. Run "go test -tags e2e ./node/internal/work/e2etest -run BadTasks".
//   - In TypeScript, suspensions, concurrent branches and effects replay correctly, and one bad item of a batch
//     affects only itself. Run "QUORATE_BINARY=$PWD/bin/quorate npm test --prefix node/client/typescript/quorate".
//   - The applications in docs/examples work in all three languages, through a kill during a question and after a
//     payment. Run "go test -tags e2e ./chaos/e2e/applications -run Examples".
//   - Workflows that the latest release has suspended finish after an upgrade of the nodes and the SDKs, also after a
//     handled failure, after a submission and in a backoff. Run
//     "go test -tags e2e ./chaos/e2e/applications -run RollingUpgradeWithSteps".
//   - Each of a thousand runs receives its provider's callbacks once, while nodes and workers are killed. Run
//     "go test -tags e2e ./chaos/e2e/applications -run CallbacksThroughKills".
//   - The code of the guide to customers works in all three languages, and a chat fails at once at its budget. Run
//     "go test -tags e2e ./chaos/e2e/applications -run CustomersGuide -args -python PATH".
//   - In Python, suspensions, stops, concurrent branches, effects and asyncio timeouts save the right steps. Run
//     "go test -tags e2e ./chaos/e2e/applications -run PythonSteps".
//   - The OpenAI Agents SDK for Python repeats no finished model or tool call after a kill or a wait. Run
//     "go test -tags e2e ./chaos/e2e/applications -run PythonFrameworks -args -python PATH".
//   - The TypeScript framework adapters repeat no finished model or tool call. The LangGraph checkpointer passes its
//     public validation suite. Run "node/client/typescript/frameworks/run.sh test bin/quorate".
package applications
