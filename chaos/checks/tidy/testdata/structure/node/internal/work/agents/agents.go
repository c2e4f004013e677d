package agents

import routing "github.com/quorate/quorate/node/internal/cluster/route"

type Agents struct{ *routing.Router }

type named struct{ router *routing.Router }
