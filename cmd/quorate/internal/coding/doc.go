// Package coding describes the supported coding agents: their settings files, hook events and hook
// responses.
//
// Each agent's settings are defined by one entry in Agents. The package only parses and generates
// text. It does not read or write agents' files or contact the cluster.
//
// # Tests
//
//   - An approval passes one exact command once, also with parallel calls and lost responses. Only an observed
//     success completes it. Run
//     "go test -tags e2e ./cmd/quorate/internal/coding/hook ./cmd/quorate/internal/coding -run 'Effects|Outcome'".
//   - Effects are found behind options, wrappers and substitutions, also without a cluster. An unparsable line is
//     never harmless. Run "go test ./cmd/quorate/internal/coding/shell ./node/api/cmdpattern",
//     "go test -tags e2e ./cmd/quorate/internal/coding/hook -run PatternsOf".
//   - A snapshot changes only its own store. Later saves do not displace a lost file, and a restore first saves the
//     files that it replaces. Run "go test ./cmd/quorate/internal/coding/snapshot".
//   - Links, shell writes and Git commands cannot change another agent's uncommitted files. Run
//     "go test -tags e2e ./cmd/quorate -run TestCluster/hook_protect".
//   - Files are released when they are committed or their holder is dead, never before an approved write. Run
//     "go test -tags e2e ./cmd/quorate -run TestCluster/hook_release".
//   - A session task survives a crash or a usage limit, and is handed off with its redacted request and diff. Run
//     "go test -tags e2e ./cmd/quorate -run 'TestCluster/hook_(limit|handoff|context)'".
//   - Under "agent run", a coding agent is one agent with one task, and can commit its own files. Run
//     "go test -tags e2e ./cmd/quorate -run TestCluster/hook_runner".
package coding
