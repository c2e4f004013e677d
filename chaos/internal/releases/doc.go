// Package releases lists the released commits. For tests, it extracts their source from the git history and
// builds their binaries.
//
// # Record a release
//
// Before a release, update the time zone data on Debian: "go generate ./node/internal/work/schedule/cron".
//
//  1. Add its commit and format to chaos/internal/releases and to the table of releases in docs/operate/upgrades.md.
//  2. In a checkout of that commit, update the golden lists, and copy them back:
//     "go test -tags integration,e2e ./chaos/released ./cmd/quorate ./cmd/quorate/internal/manual ./node ./ledger
//     -run 'Released|BodiesKeep' -golden". This also writes the description that freezes the release's ledger format,
//     so define the next format only afterwards.
//  3. Continue the previous release's archive with that build, use its new features, save its API responses and kill
//     it. Commit data and responses as node/testdata/released/COMMIT.tar.zst, with a test that opens them. Commit the
//     lists no later than the archive: "make apidiff" reads them from that commit. Add each list that is new in
//     this release to TestGoldenListsKeepReleasedLines.
//  4. Raise the version in node/version.go, package.json, package-lock.json in bench/durable, bench/sdk and
//     node/client/typescript/clients, node/client/python/pyproject.toml, and package.json and package-lock.json in
//     node/client/typescript/quorate. "go test -tags e2e ./chaos/e2e/install -run Version" fails until they agree and
//     exceed the release's.
//  5. Add the release to the Go and TypeScript programs that compare SDKs; "git grep PREVIOUS_COMMIT" finds their lists.
//
// # Tests
//
// "go test -tags e2e ./chaos -run RollingUpgrade" upgrades clusters of released builds under load.
// "go test -tags e2e ./node/internal/admin/e2etest -run Released" opens the data of each. "go test -tags e2e ./chaos/e2e/applications -run 'Released|Upgrade'"
// runs the latest release's SDKs and examples, and replays their steps.
//
// "go test -tags e2e ./chaos/e2e/applications -run 'TestReleasedSuites|TestReleasedExamples'" runs the SDK tests and examples
// of each release since 554ff1b against the current SDKs and server. ".ci/run released-sdks" runs those of the latest
// release, and ".ci/run full released-sdks" runs them all.
//
// "go test -tags e2e ./chaos/e2e/install" checks the versions, the module zip, pip and npm. With "-args -go-install", it also
// tries both forms of "go install".
//
// "make apidiff" compares the Go API, the SDKs and the golden lists with the released commits. It rejects every
// incompatible change, except the value of ledger.FormatNow and these conflicts between releases, where the later one
// wins:
//
//   - api.Trust: Comparable in 5c1d095; has exported slice fields since 2074e12.
//   - node.Intent, node.Policy, node.Ruling: Defined in node in 5c1d095; aliases of types in node/policy in later
//     releases.
//   - agenttest.Suite: Version 1 in 2074e12; version 2 in 688a257.
package releases
