// Package streaming implements a node's streaming API: the quorate.v1.Work service for Connect, gRPC
// and gRPC-Web. It uses the same operations as the HTTP API.
//
// # Sessions
//
// The handler goroutine reads messages. A second goroutine takes tasks from [Worker] and sends them
// while the agent has credit. Each batch of settlements runs on a worker goroutine, up to
// maxSettling at a time. Sends are serialized. An agent that stops reading causes backpressure, not
// queueing: the sender blocks, the reader stops once maxSettling responses are pending, and the
// session is aborted after sendTimeout.
//
// A stream that exceeds a limit (stream.go, package limiter) is closed with an error that gives the layer, the
// code and a fix. Other streams are not affected.
//
// # Goroutines
//
//	name       owner    exits when
//	push       session  the handler returns
//	worker     server   it is idle, and so are maxIdleWorkers others or no stream is open
//
// Workers run the settlement and submission batches of all streams. A handler waits for its
// goroutines and its batches, and the last handler waits for the workers.
//
// # Design decisions
//
//   - Go clients can use a framed protocol (node/api/line) instead of HTTP/2. It needs less than half the CPU time.
//   - Hot-path messages use a hand-written codec (node/api/wire). It allocates half as often as JSON and generated
//     protobuf code.
//
// # Reused resources
//
// A node keeps 256 idle goroutines for the requests of all streams. It reuses a buffer of up to 1 MiB for a framed
// connection, and of up to 256 KiB for an HTTP response. These limits reject nothing.
//
// # Tests
//
//   - Connection and stream limits hold. Run "go test -tags e2e ./node -run ThousandIdle".
//   - The limit on buffered request bytes is enforced. Run
//     "go test ./node/internal/server/streaming ./node/internal/server/web -run Arriving".
package streaming
