// Package workload uses a secure cluster the way applications do, and records
// in an [oracle.Log] what its agents and a mock target observe.
//
// A task's key is POOL.MODE.N. The pool selects the kind of worker, and the mode
// how the target behaves on the first attempt. The target honours neither keys
// nor epochs, so it counts every repeated effect.
//
// Every submitter waits for its task before it sends the next. A slow machine
// therefore does less work instead of building a backlog.
//
// [Affinity] is a second workload, with affinity keys, child tasks and large payloads.
//
// All connections go through [Config], so the workload runs against processes
// and in virtual time alike. [Workload.Close] waits for every goroutine.
package workload
