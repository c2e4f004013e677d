package api

// CutoffHeader carries a [Cutoff] in a request that releases, resigns or deregisters.
const CutoffHeader = "Quorate-Cutoff"

// Cutoff marks a position in the cluster's logs. A request that carries it does not affect anything
// requested after that position, however long the request is delayed.
type Cutoff struct {
	Cutoff string `json:"cutoff" doc:"Opaque. Send it in the Quorate-Cutoff header of every copy of the request"`
}

// CutoffScope narrows a cutoff, so that reading it does not depend on unrelated shards. Multiple
// fields select their union. The zero value covers the whole cluster.
type CutoffScope struct {
	Leaders       bool   `query:"leaders"`        // resignations
	ReservationID string `query:"reservation_id"` // one reservation
	Repository    string `query:"repository"`     // the reservations in one repository
}

// Resignation ends an agent's leadership of a fleet, or its candidacy.
type Resignation struct {
	Candidacy
	Term uint64 `json:"term,omitempty" doc:"Resign only if the agent leads the fleet in this term"`
}
