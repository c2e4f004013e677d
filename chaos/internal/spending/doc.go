// Package spending is a workload of tasks that call a mock model provider through the proxy until a budget refuses.
//
// Each round has a credential and a budget of its own: per month, per task or per customer, and sometimes with a limit on
// concurrent calls. Its tasks need more than the budget allows. Once they have met the refusal, the round raises the limit, retries
// the tasks that have failed, and waits until all have completed. The provider keeps its own bill. It sometimes omits
// the usage, is unavailable, or outlasts its caller's timeout.
//
// In some rounds, each task has a root, which may name a customer. The task names none, and must inherit the root's.
//
// Some tasks are effects. A node rewrites a holder's report after a budget's refusal, a provider's outage, an
// interrupted call, and for an unreadable task. The effects meet each of these before or after they act, and then report
// a failure, an unknown outcome or a release. Package promise checks their history.
//
// A power cut, a repair or a node's removal may lose calls; see [Load.MayHaveLostCalls]. A round that meets one is
// checked only for calls that were recorded twice or too high, and any earlier round may keep unaccounted shares.
// A restore ends the checks of all earlier rounds.
//
// # Rules
//
//   - cost: A task's costs have every call that the provider billed, and no call that was not sent. A call costs what
//     the provider billed, or is marked as an estimate.
//   - spent: A budget's spending is the sum of its calls' costs. No share stays unaccounted, or reserved without calls.
//   - overdraft: The bill exceeds the limit by at most one call per node, and the calls whose usage did not arrive.
//   - customer: Each call is charged to its root's customer, and the customers' costs add up to the total.
//   - customer-overdraft: The overdraft rule holds for each customer's account, and for the shared one.
//   - refusal: A budget refuses a call as spent only if the calls that it may have admitted can have reached the limit.
//   - open: The provider never serves more calls at once than the budget allows.
//   - deferral: A failure after a refusal defers an ordinary task without using an attempt. Under a limit per task,
//     it fails the task.
//   - doubt: An effect is unknown after any report that lacks "not done", however a node has rewritten that report.
//   - resume: After the limit was raised, every task completes.
package spending
