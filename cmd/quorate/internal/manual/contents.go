package manual

// A group is a part of the manual, with the names of its pages in reading order.
type group struct {
	title string
	pages []string
}

// groups lists every page of the manual.
var groups = []group{
	{"Start", []string{"tutorial-python", "tutorial-typescript", "tutorial-go", "tutorial-coding-agents", "tutorial-cluster"}},
	{"Understand", []string{"concepts", "guarantees"}},
	{"Build", []string{"sdks", "steps", "tasks", "approvals", "coordination", "agents", "integrations"}},
	{"Coding agents", []string{"coding-agents", "crew"}},
	{"Govern", []string{"fleets", "policy", "quality", "trust", "credentials", "budgets", "audit"}},
	{"Operate", []string{"operations", "edge", "security", "monitoring", "backup", "upgrades"}},
	{"Reference", []string{"api", "errors", "limits", "benchmarks"}},
	{"Contribute", []string{"contributing", "design"}},
}

// An alias is a topic that shows one second-level section of a page.
type alias struct{ name, page, heading string }

// aliases are released topic names, so none may be removed.
var aliases = []alias{
	{"tutorial-teams", "tutorial-cluster", "Tutorial: two teams from one YAML file"},
	{"layers", "concepts", "Layers"},
	{"glossary", "concepts", "Glossary"},
	{"clocks", "guarantees", "Wrong clocks"},
	{"chaos", "guarantees", "Chaos testing"},
	{"frameworks", "sdks", "Agent frameworks"},
	{"sdk-steps", "steps", "Steps in the SDKs"},
	{"streams", "steps", "Token streams"},
	{"files", "steps", "Files"},
	{"retries", "tasks", "Retries, outcomes and timeouts"},
	{"schedules", "tasks", "Schedules"},
	{"rate-limits", "tasks", "Concurrency and rate limits"},
	{"affinity", "tasks", "Affinity"},
	{"sagas", "approvals", "Sagas and rollback"},
	{"reservations", "coordination", "Reservations"},
	{"handoffs", "coordination", "Handoffs"},
	{"messages", "coordination", "Messages, pitfalls and fleet leaders"},
	{"mcp", "integrations", "MCP server"},
	{"a2a", "integrations", "A2A"},
	{"webhooks", "integrations", "Webhooks"},
	{"coding-protection", "coding-agents", "How coding agents' work is protected"},
	{"coding-handoffs", "coding-agents", "Handoffs between coding agents"},
	{"coding-effects", "coding-agents", "Approve a coding agent's commands"},
	{"coding-commands", "coding-agents", "Shell commands and lost files"},
	{"crew-backlog", "crew", "A crew's backlog and report"},
	{"crew-agents", "crew", "Agents in a crew"},
	{"apply", "fleets", "Configuration as code"},
	{"compliance", "policy", "Compliance"},
	{"eval", "quality", "Evaluate agents"},
	{"tutorial-quality", "quality", "Tutorial: test, certify and route to the best agent"},
	{"certification", "trust", "Certification"},
	{"blueprints", "trust", "Blueprints"},
	{"outbound", "credentials", "Outbound calls"},
	{"prices", "budgets", "Model prices and metering"},
	{"costs", "budgets", "Costs"},
	{"erasure", "audit", "Erasure"},
	{"kubernetes", "operations", "Kubernetes"},
	{"reverse-proxy", "operations", "Reverse proxies"},
	{"disk", "operations", "Disk space"},
	{"embedding", "edge", "Embed a node in a Go program"},
	{"tutorial-embedding", "edge", "Tutorial: embed a node in a Go program"},
	{"networks", "edge", "Slow and distant networks"},
	{"platforms", "edge", "Platforms"},
	{"threat-model", "security", "Threat model"},
	{"alerts", "monitoring", "Alerts and dashboard"},
	{"troubleshooting", "monitoring", "Troubleshooting"},
	{"configuration", "api", "Configuration"},
	{"testing", "contributing", "Testing"},
}
