// Package conformance tests that the Python, TypeScript and Go SDKs behave alike. It has only tests.
//
// Each SDK is installed outside the checkout and runs the small interpreter in testdata, as a worker
// or as a client. An interpreter asks the test for its next instruction over HTTP, so the scenarios
// are written once and wait only for events. To test steps, each run of the handler "flow" gets a whole
// program, and the functions of its steps ask for instructions.
// They share a secure cluster of three processes and four shards. The race detector cannot see other processes, so its
// builds omit these tests.
//
// With the flag -balanced, each process connects through a round-robin proxy with faults.
//
// Three scenarios are property tests, which take their seed from package testseed. "edited workflows" changes the code of
// waiting runs. "failed workflows" runs generated orders through failures, cancellations and retries, and checks the
// books of a mock shop. "outages" does that with default retry options and the errors of real HTTP requests.
package conformance
