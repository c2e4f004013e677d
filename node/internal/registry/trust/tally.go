package trust

// priorAttempts is the weight of the declared success rate, in attempts. After that many real attempts, the
// declared rate makes up half of the estimate.
const priorAttempts = 4

// Tally counts an agent's attempts by outcome.
type Tally struct{ Completed, Failed, Lost uint64 }

// Attempts returns the number of attempts that have ended.
func (t Tally) Attempts() uint64 { return t.Completed + t.Failed + t.Lost }

// Success returns the [Estimate] of the agent's success rate, given the rate that it declared.
func (t Tally) Success(prior float64) float64 {
	return Estimate(float64(t.Completed), float64(t.Attempts()), prior)
}

// Estimate returns the posterior mean of a Beta distribution with the given prior mean.
func Estimate(completed, attempts, prior float64) float64 {
	return (completed + priorAttempts*prior) / (attempts + priorAttempts)
}

// ReportRate returns the Laplace estimate of the probability that the agent reports an outcome instead of
// losing a lease. The value is used for ranking. It is not the trust score, although its field in the API is
// named trust.
func (t Tally) ReportRate() float64 {
	return float64(t.Completed+t.Failed+1) / float64(t.Attempts()+2)
}
