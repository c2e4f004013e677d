// Package eligibility decides whether an agent may take a task.
//
// A fleet can require a certificate of its agents, admit only dedicated agents, or require a trust tier for the
// tasks that neither a person nor an auto-approval pattern approved.
//
// Testing each queued task against each waiting agent would be too slow. [Service.ClassFor] therefore encodes the
// requirements in a task's scheduler class, and [Service.Capabilities] encodes in the same form what an agent
// meets. [Service.Excludes] and [Service.Distrusts] decide for one given agent, as in a handoff, and give the reason.
//
// The package holds no queue or lease. Package agents watches it, and requeues tasks after a change.
package eligibility
