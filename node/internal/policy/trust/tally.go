package trust

// priorAttempts is the weight of the declared success rate, in attempts. After that many real attempts, the
// declared rate makes up half of the estimate.
const priorAttempts = 4

// Tally counts an agent's attempts by outcome.
type Tally struct{ Completed, Failed, Lost uint64 }

// Attempts returns the number of attempts that have ended.
func (t Tally) Attempts() uint64 { return t.Completed + t.Failed + t.Lost }

// Weights returns the counts as evidence that does not fade.
func (t Tally) Weights() Weights { return Weights{float64(t.Completed), float64(t.Failed + t.Lost)} }

// Success returns the [Estimate] of the agent's success rate, given the rate that it declared.
func (w Weights) Success(prior float64) float64 { return Estimate(w.Good, w.Total(), prior) }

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

// reportPrior is the number of reported attempts that [Tally.ReportBonus] assumes.
const reportPrior = 16

// ReportBonus returns how much ranking adds to the report rate, so that a newcomer is not behind for lack of attempts.
func (t Tally) ReportBonus() float64 {
	return max(0, float64(t.Completed+t.Failed+reportPrior)/float64(t.Attempts()+reportPrior)-t.ReportRate())
}
