package control

import "github.com/quorate/quorate/ledger/internal/enum"

// AgentStatus is the state of an agent.
type AgentStatus uint8

// The agent states. AgentGone appears only in the event for a deregistered agent and is never
// stored.
const (
	AgentHealthy AgentStatus = iota + 1
	AgentDraining
	AgentUnresponsive
	AgentOffline
	AgentGone
)

var agentStatusNames = []string{"", "healthy", "draining", "unresponsive", "offline", "gone"}

func (s AgentStatus) String() string { return enum.Name(agentStatusNames, uint8(s)) }
