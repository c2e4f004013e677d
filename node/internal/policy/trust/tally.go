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
// losing a lease. It decides nothing. The API shows it as measured_trust, and as trust beside the score.
func (t Tally) ReportRate() float64 {
	return float64(t.Completed+t.Failed+1) / float64(t.Attempts()+2)
}

const (
	// bonusAttempts is the number of attempts after which a new agent's part of [Tally.ScoreBonus] has halved.
	bonusAttempts = 16
	// scoreRelevance is how much the score predicts about one capability. The score mostly reflects the results for
	// all capabilities, and follows a change slowly. At full weight it keeps tasks from specialists.
	scoreRelevance = 0.125
)

// ScoreBonus returns how much ranking adds to a trust score for uncertainty. A higher score still ranks higher. A new
// agent's score is lifted to 1, so that the agent is not behind for lack of attempts.
func (t Tally) ScoreBonus(score float64) float64 {
	newcomer := (1 - SeedScore) * bonusAttempts / float64(t.Attempts()+bonusAttempts)
	return (1-scoreRelevance)*(1-score) + scoreRelevance*newcomer
}
