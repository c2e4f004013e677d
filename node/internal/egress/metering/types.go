package metering

// Quote is the likely maximum usage of a call, computed from its request.
type Quote struct {
	Model   string // empty if the request names none
	In, Out uint64 // tokens
	Nano    uint64 // cost, in billionths of a currency unit

	// Free is true if the endpoint is known to cost nothing, such as a list of models. A quote of zero
	// without Free means that the cost is unknown until the response reports it.
	Free bool
	// Unpriced is true if the model has no price. Nano then comes from the fallback price.
	Unpriced bool
}

// Tokens returns the sum of input and output tokens.
func (q Quote) Tokens() uint64 { return q.In + q.Out }

// Charge is the usage of a call that has ended.
type Charge struct {
	Model   string // as reported by the response, otherwise by the request
	In, Out uint64 // tokens; In includes cache reads and writes
	Nano    uint64 // cost, in billionths of a currency unit

	// Estimated is true if the origin did not report the usage completely, or if a fee is unknown.
	Estimated bool
	// Unpriced is true if the model has no price. Nano then comes from the fallback price.
	Unpriced bool
}

// Tokens returns the sum of input and output tokens.
func (c Charge) Tokens() uint64 { return c.In + c.Out }
