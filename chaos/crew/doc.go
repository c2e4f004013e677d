// Package crew is a demo of Quorate coordinating several coding agents.
//
// [Run] starts a three-node cluster, creates a git repository and configures three agents with
// `quorate connect`. Each agent is a script that sends its vendor's events to `quorate hook` and
// calls the MCP tools. The agents compete for a file and a deploy, one hits its usage limit, and a
// node is killed. The same script then runs without Quorate, and the [Report] compares the two.
//
// The agents call a mock model service through the cluster's proxy, and the report shows the usage
// per agent and task. The demo fails if the service's API key appears in anything that the cluster
// or the agents wrote.
//
// script.go has the scenario, agent.go the agents' actions, vendors.go each vendor's hook protocol,
// and models.go the mock service, its usage report and the leak check.
//
// For tests under load, see package chaos.
package crew
