package agents

import routing "github.com/quorate/quorate/node/internal/cluster/route"

type Agents struct{ *routing.Router }

type named struct{ router *routing.Router }

func (a *Agents) unrelated() {
	if a.required = true; a.control == "line" {
	}
	if a.count++; a.required {
	}
}

func (a Agents) related() {
	if _, err := a.read(); err != nil {
	}
	if a.count++; a.count > 1 {
	}
}
