// Package restarts tests that kills and planned restarts of real nodes under load fail no task that never started.
//
// Run "go test -tags e2e ./chaos/e2e/restarts -restarts 20" for twenty of each.
package restarts
