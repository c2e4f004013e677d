package control

// Calls without a cost have no cost rows, so the costs cannot show that a budget for [DefaultFleet] misses them. Each
// replica therefore remembers the callers without a fleet. That is not stored, and no decision reads it.

// maxFleetlessCallers limits the remembered callers. The next one clears the list.
const maxFleetlessCallers = 256

// FleetlessCaller is an agent that has used a credential with neither a task nor a fleet.
type FleetlessCaller struct{ Credential, Agent string }

func (c *Control) noteFleetless(x *Call) {
	caller := FleetlessCaller{x.Credential, x.Agent}
	if len(c.fleetless) == maxFleetlessCallers && c.fleetless[caller] == 0 {
		clear(c.fleetless)
	}
	c.fleetless[caller] = c.now
}

// FleetlessCallers returns, in any order, the callers whose calls this replica has applied since the given time.
func (c *Control) FleetlessCallers(sinceMillis int64) (list []FleetlessCaller) {
	for caller, millis := range c.fleetless {
		if millis >= sinceMillis {
			list = append(list, caller)
		}
	}
	return list
}
