package main

// This file has the help of the commands that read or change the evidence about an agent.

func (*agentEvidenceCmd) Help() string {
	return `Replicas of a deployment share their evidence. An agent has a standing of its own, under its ID, in these cases:

  - It has no name, or one with a space, / or *.
  - Its token may act as neither NAME nor NAME-*.
  - Its ID already has evidence or a certificate.

Old results fade. Their weight halves every 30 days. A capability holds the weight of 500 results, and each further result fades the others.

Deregistering clears nothing. The record is deleted only if the agent ID passes from one fleet to another, or at the limit of remembered agents.

Rare targets are pooled. Beyond 128 entries per agent, the lightest are merged into ACTION:* or *:*. Entries with failures stay longest.

A fleet's token sees the undeclared targets only of that fleet's own agents.

The trust score has these components:

  - success_rate, weight 0.30: The share of good results, over all capabilities. Other versions count until the current one has eight results.
  - "uptime", weight 0.15: The share of time that the agent was healthy. Omitted for a deployment.
  - peer_rating, weight 0.15: Ratings from agents that it worked with ("POST /v1/trust/rate").
  - "pitfalls", weight 0.20: Up to ten pitfalls that it reported first, if they raise the score.
  - "skills", weight 0.20: Not measured.

Components without data are omitted, and the other weights scaled to 1. The score of an agent with bad results never exceeds its success rate, so uptime, ratings and pitfalls cannot make up for failures. Self-reported data ("POST /v1/trust/report") appears as "claims" and does not affect the score.`
}

func (*agentAutonomyCmd) Help() string {
	return `A new agent or version earns its evidence with approved tasks, or with tasks of the same capability in a fleet without the requirement. The cases of "quorate eval" do not count.

Failures among the last 24 results do not cost an agent the autonomy that it had before them; they can only suspend it. Wrong answers count at once.

A version below the tier gets trial tasks if it has reached the tier, with at least eight good results, at some point in its last 24 results. A certified version needs no such minimum, and is judged by its answers alone, without failures. Trials start about 30 s after a failure or wrong answer, and continue while they succeed.

"quorate task why ID" shows what each agent still lacks. Each change of the setting is audited as fleet_autonomy.`
}

func (*taskJudgeCmd) Help() string {
	return `The verdict "wrong" calls POST /v1/tasks/{id}/verdict with {"correct": false}. The task stays completed, shows the verdict, and gets an audit record with that verb.

  - A task has one verdict; a different one returns already_judged. An administrator can withdraw it.
  - The caller needs permission to submit tasks in the task's fleet.
  - An agent cannot judge its own result: a caller with its name, or an agent token that may act as it, gets own_verdict.
  - A wrong verdict from an agent token is stored, but counts only once a caller with the role submitter or admin repeats it.
  - A late verdict counts in full, even if its completion has faded.`
}
