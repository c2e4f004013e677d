// Package budget admits proxied calls under budgets, and records them in the ledger.
//
// Each limit has an account in the control shard, of which a node holds a share. [Keeper.Admit]
// reserves an amount for a call from the share, and [Keeper.Settle] replaces the reservation with the
// real usage. Neither needs the network while the share lasts. [Keeper.Run] sends one command at a
// time, which records finished calls, charges them to their accounts and resizes the shares.
//
// # Invariants
//
//   - A node never relies on a larger share than the ledger has for it. It gives up an amount before
//     it proposes the return, and uses a grant only after its replica shows it.
//   - A call is admitted only while the share exceeds all other reservations and unrecorded charges.
//     Only one call per share may be short of cover: the one on the last remainder. A node therefore exceeds
//     its share by less than one call, plus whatever its other calls in flight use beyond their reservations.
//   - A call is in the journal before it is sent, and a batch before it is proposed. After a restart,
//     the old shares are returned only once every call in the journal is recorded.
//   - Calls reserve from accounts in one global order, so waiting calls cannot deadlock.
//
// One mutex guards all state. It is held during journal writes, which are not synced, and never
// during a request to the cluster.
//
// # Shares and reservations
//
// Each node holds a share of each limit, which the ledger grants only while spending and shares together fit the limit.
// Beyond its calls in flight, a node asks for at most a sixteenth of the unspent amount. It returns its surplus when
// another node waits, when the limit is lowered, and after 30 s without calls (2 s for a task's limit).
//
// A call's reservation depends only on its request; see package metering. When the call ends, its usage replaces the
// reservation. A call that does not fit waits for the calls in flight. Then the last remainder admits it, whatever its size.
//
// "quorate chaos run" checks the overdraft bound against a mock provider's own bill.
//
// # Attribution
//
// A call is charged to the fleet of the task that the agent holds, or otherwise to the agent's fleet. With a --while
// registered credential, an agent without a task is charged alone. If it then leases a task through another node, that
// can remain so for 0.1 s. A task's costs count towards its root and its 31 nearest ancestors; 256 ancestors are
// followed. For exact costs per task, a worker must name its lease; package proxy decides which task pays.
//
// Under a limit per task, a call that names no task is rejected with call_not_allowed if its caller runs several
// tasks through one node that count against different limits. The call first waits up to 2 seconds for reports of
// starts and outcomes. Prefetched tasks do not count, but delay it by 0.2 seconds.
//
// A task's usage is deleted once the task has finished and its tree has made no call for 7 days. If a budget tracks
// more than 32,768 tasks, the finished ones that have been idle longest go earlier. A budget with --task stays until
// you remove it.
//
// # Customers
//
// A budget for each customer has an account per customer and limit, with the same shares and overdraft bound. A customer's
// first call on a node waits for one command, which also serves every other waiting call and asks for a spare share.
// customers.go explains how a node keeps many thousands of shares. A call reserves from its customer's accounts first, so a
// customer who waits holds nothing of a budget that others share.
//
// # Cost rows
//
// A call belongs to the day on which it began, and appears about half a second after it ends. A call without tokens or
// cost, such as a call to GitHub, appears only in the audit log.
//
// The breakdowns by agent and by task each hold up to 4,194,304 rows; beyond that, the oldest day loses that detail
// early. A filter by task or agent cannot match calls whose detail has expired; the response then gives the first
// complete day in tasks_since or agents_since.
//
// # Node failures
//
// A node appends the start and the end of each call to calls.journal in its data directory, without syncing it.
//
//   - Shutdown with SIGTERM: The node records its calls and returns its shares.
//   - The node is unreachable: Its shares are unaccounted, and "quorate doctor" reports them. A call that needs them
//     gets budget_spent after 5 s, with a retry delay of a minute. Its --open slots are free after 30 s.
//   - Restart after a crash or SIGKILL: Finished calls are recorded exactly once. Calls that were in flight are
//     recorded with status 0, as estimates that can be corrected: a stream at its usage so far, and another call at its
//     likely cost. The rest of the shares is returned.
//
// # Design decisions
//
//   - One command records a node's calls, charges them and resizes its shares. Spending and shares cannot disagree,
//     and one batch number deduplicates both.
//   - Calls reserve at most 16,384 output tokens. The worst case is often a thousand times the real cost, and would
//     block an unspent budget.
//   - The call journal is not synced. A sync would cost more than the call. The node's share covers what a power loss
//     removes.
//   - A node admits calls only within a second of catching up with the control shard. Otherwise a partitioned node
//     would spend a share of a limit that has been lowered.
//   - A task whose own budget is spent fails. That limit never resets, so a deferred task would wait forever.
//
// # Tests
//
//   - A call is charged to the task that its agent holds. Run
//     "go test -tags integration ./node/internal/egress/clustertest -run Charged".
//   - Costs are exact, a call without usage is estimated, and metering uses bounded memory. Run
//     "go test ./node/internal/egress/metering".
//   - With the OpenAI, Anthropic, Google, Bedrock and Ollama SDKs, costs equal the bill of mock providers and of a
//     mock gateway. Run "npm ci --prefix chaos/e2e/interop/testdata/models", and then
//     "go test -tags e2e ./chaos/e2e/interop -run ModelSDKs -args -quorate $PWD/bin/quorate".
//   - A budget keeps its overdraft bound, and a killed node's calls are recorded once. Run
//     "go test -tags integration ./node/internal/egress/budget ./node/internal/egress/clustertest" (test files proxy*).
//   - Customers keep that bound, and an override wakes only its customer's tasks. Run
//     "go test -tags integration ./node/internal/egress/budget ./node/internal/egress/clustertest -run Customer".
//   - The chaos checker reports a planted overdraft. Run "go test ./chaos/internal/workload -run PlantedOverdraft".
package budget
