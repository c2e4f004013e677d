// Package agents serves the agents on this node.
//
// [Agents] keeps their sessions, renews and settles their leases, and recovers leases after a failover (reports.go).
//
// Package dispatch decides which agent gets which task. Package directory knows which agents are registered and alive,
// package eligibility which tasks they may take, and package lease holds the lease state. This package changes tasks
// only through commands in the log.
//
// # Settling and leasing in one request
//
// complete, fail and release accept the field "next", which leases further tasks.
//
//   - The outcome is committed first. If it is rejected, nothing is leased.
//   - The response has the new leases in next.tasks, which is empty if no task arrived in time. The response is sent
//     only after that wait.
//   - If only the lease request fails, the status is still 200 and next.error has the reason.
//   - A repeated request leases again. A lease whose response was lost expires normally.
//
// # Leases that the cluster loses
//
// An ordinary lease that may have been lost with a node uses no attempt (handback.go). Neither does an unstarted lease
// that an agent omits when it resumes its session on another node or after a restart (orphans.go). The close of a
// proxy's connection ends no lease.
//
// # Tests
//
//   - Restarts under load fail no task that never started. Run "go test -tags e2e ./chaos/e2e/restarts".
//   - The two example agents survive a leader failure before every request. Run "go test -tags e2e ./chaos -run TwoAgents".
//   - An agent keeps its task across a node restart. Run "go test -tags e2e ./node/internal/work/e2etest -run HolderKeeps".
//   - Routing learns each agent's success per capability, tries newcomers and drops a degraded agent. Run
//     "go test -tags integration ./node/internal/work/agents/clustertest -run 'RoutingLearns|ByCapability|PoorAgent'".
//   - The best-ranked agent gets the task, and a retry prefers a different agent. Run
//     "go test -tags integration ./node/internal/work/agents/clustertest -run 'RemoteAssignment|Retry'".
//   - An agent's concurrency limits hold when nodes fail, and ended leases stop counting. Run
//     "go test -tags integration,e2e ./node/internal/work/e2etest ./node/internal/work/agents/clustertest -run
//     'ConcurrencyLimit|EndedLease'".
//   - A task that names an agent reaches it, even during a backoff. Run
//     "go test -tags integration ./node/internal/work/agents/clustertest -run NamesTheAgent".
//   - An agent receives only the work of the fleets that it serves. Run
//     "go test -tags integration ./node/internal/work/agents/clustertest -run Fleet".
//   - Hot paths stay within their allocation limits. Run "go test -tags e2e ./node ./ledger/task -run Allocations".
package agents
