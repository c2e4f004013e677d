package trust

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// Weights are the faded numbers of good and bad results.
type Weights struct{ Good, Bad float64 }

// Total returns the weight of all results.
func (w Weights) Total() float64 { return w.Good + w.Bad }

func (w Weights) plus(x Weights) Weights { return Weights{w.Good + x.Good, w.Bad + x.Bad} }

func weightsOf(e *ledger.Evidence) Weights {
	return Weights{float64(e.Good) / ledger.ResultWeight, float64(e.Bad) / ledger.ResultWeight}
}

// Record is an immutable view of an agent's evidence at one time. A nil Record has no evidence.
type Record struct {
	Weights // of all capabilities and versions

	until   int64              // when the view must be computed again
	current map[string]series  // the registered version's results by capability, and by action if it is scattered
	earlier map[string]Weights // the other versions' results, by capability
}

// series is the evidence for one capability or action.
type series struct {
	all      Weights
	counted  Weights // all or, if degraded, the results since the change
	ranked   Weights // counted or, if a doubtful change is due for a test, all
	degraded bool
	until    int64 // when counted or ranked changes without a new result; 0: never
}

// An action is scattered if its tasks rarely repeat a target, as in review:pr-4711. Its targets then say more
// together than each alone.
const (
	scatteredTargets = 4 // at least this many
	fewResults       = 3 // with a mean number of results below this
)

func newRecord(list []ledger.Evidence, version string, now int64) *Record {
	r := &Record{until: now + recordFreshMillis, current: make(map[string]series, len(list))}
	type action struct {
		Weights
		entries []int
		pooled  bool
	}
	actions := map[string]action{}
	for i := range list {
		e := list[i].At(now)
		w := weightsOf(&e)
		r.Weights = r.plus(w)
		if e.Version != version || e.Capability == ledger.AnyCapability {
			if r.earlier == nil {
				r.earlier = map[string]Weights{}
			}
			r.earlier[e.Capability] = r.earlier[e.Capability].plus(w)
			continue
		}
		r.put(e.Capability, seriesOf(w, e.Recent, now))
		if len(list) >= scatteredTargets {
			name, target, _ := strings.Cut(e.Capability, ":")
			a := actions[name]
			actions[name] = action{a.plus(w), append(a.entries, i), a.pooled || target == "*"}
		}
	}
	for name, a := range actions {
		if a.pooled || len(a.entries) >= scatteredTargets && a.Total() < fewResults*float64(len(a.entries)) {
			var recent []ledger.RecentResult
			for _, i := range a.entries {
				recent = append(recent, list[i].Recent...)
			}
			slices.SortStableFunc(recent, func(x, y ledger.RecentResult) int { return cmp.Compare(x.Millis, y.Millis) })
			r.put(name, seriesOf(a.Weights, recent[max(0, len(recent)-ledger.MaxRecentResults):], now))
		}
	}
	return r
}

func (r *Record) put(name string, s series) {
	if r.current[name] = s; s.until != 0 {
		r.until = min(r.until, s.until)
	}
}

// A long good record would hide that an agent has just become bad. A likelihood-ratio test therefore compares each
// run of latest results with the results before it. If one is significantly worse, only that run counts, until a
// probation has passed. The agent is then tried again, because the cause may be gone. A doubtful change is
// often just bad luck, so ranking tests it sooner, and drops it after one success.
const (
	changeThreshold    = 10 // log-likelihood ratio; five failures in a row reach it after 90 % success
	certainChange      = 14 // a lower ratio is doubtful
	changeFailures     = 3  // fewer failures are never a change
	changeBaseline     = 8  // results needed before the run
	probationResults   = 32 // the probation lasts as long as the agent took for this many results
	minProbationMillis = 60_000
)

func seriesOf(all Weights, recent []ledger.RecentResult, now int64) series {
	s, most := series{all: all, counted: all, ranked: all}, float64(changeThreshold)
	if all.Bad < changeFailures || len(recent) < changeFailures {
		return s
	}
	last := recent[len(recent)-1].Millis
	probation := probationResults * (last - recent[0].Millis) / int64(len(recent)-1)
	end := last + max(probation, minProbationMillis)
	if now >= end {
		return s
	}
	var run Weights
	for _, x := range slices.Backward(recent) {
		if !x.Bad {
			run.Good++
			continue
		}
		run.Bad++
		before := all.Total() - run.Total()
		if run.Bad < changeFailures || before < changeBaseline {
			continue
		}
		was, is := (max(all.Bad-run.Bad, 0)+1)/(before+2), run.Bad/run.Total()
		if is <= was {
			continue
		}
		ratio := run.Bad * math.Log(is/was)
		if run.Good > 0 {
			ratio += run.Good * math.Log((1-is)/(1-was))
		}
		if ratio > most {
			s.counted, s.degraded, most = run, true, ratio
		}
	}
	switch {
	case !s.degraded:
	case most >= certainChange:
		s.ranked, s.until = s.counted, end
	case recent[len(recent)-1].Bad && now <= last+probation:
		s.ranked, s.until = s.counted, last+probation+1
	default:
		s.until = end
	}
	return s
}

// Overall returns the weights of all the agent's results.
func (r *Record) Overall() Weights {
	if r == nil {
		return Weights{}
	}
	return r.Weights
}

// Forecast is the expected success of an agent at a task.
type Forecast struct {
	Weights         // the results that it rests on
	Success float64 // posterior mean
	Bonus   float64 // Success + Bonus is the upper confidence bound by which agents are ranked
}

// The parameters of a [Forecast].
const (
	rankPrior  = 2    // weight of the declared success rate, in results
	confidence = 1.3  // standard deviations above the mean
	benefit    = 0.7  // successes added to the bound, so that early bad luck does not exclude an agent
	trialBonus = 0.5  // of the mean; lifts an agent above a perfect one until it has fewResults
	tieBreak   = 0.01 // of the mean; orders the agents whose bound is 1
)

// Forecast returns the expected success of the registered version at a capability. declared is the rate in its
// manifest, and wildcard says that the manifest covers the target only with a wildcard.
func (r *Record) Forecast(capability string, declared float64, wildcard bool) Forecast {
	var w Weights
	if r != nil {
		s := r.current[capability]
		if wildcard && s.all.Total() < fewResults {
			action, _, _ := strings.Cut(capability, ":")
			if pooled, ok := r.current[action]; ok {
				s = pooled
			}
		}
		if old, ok := r.earlier[ledger.AnyCapability]; ok {
			declared = (declared + Estimate(old.Good, old.Total(), declared)) / 2
		}
		w = s.ranked
	}
	return forecastOf(w, declared)
}

// ActionForecast is like Forecast for all targets of an action together.
func (r *Record) ActionForecast(action string, declared float64) Forecast {
	var w Weights
	for _, capability := range r.Capabilities() {
		if name, _, _ := strings.Cut(capability, ":"); name == action {
			w = w.plus(r.current[capability].ranked)
		}
	}
	if w.Total() == 0 {
		return r.Forecast(action+":", declared, false)
	}
	return forecastOf(w, declared)
}

func forecastOf(w Weights, prior float64) Forecast {
	n := w.Total()
	mean := (w.Good + rankPrior*prior) / (n + rankPrior)
	bound := min(1, mean+confidence*math.Sqrt(mean*(1-mean)/(n+rankPrior+1))+benefit/(n+rankPrior+1))
	return Forecast{w, mean, bound - mean + mean*(tieBreak+trialBonus*max(0, 1-n/fewResults))}
}

// Proof is an agent's case for autonomy at one capability.
type Proof struct {
	Results int     // of the registered version
	Rate    float64 // the lower of that version's success rate and that of all versions
}

// Meets reports whether the proof has at least the given number of results and success rate.
func (p Proof) Meets(results int, rate float64) bool { return p.Results >= results && p.Rate >= rate }

// Proof returns the evidence for exactly one capability. The earlier versions can only lower its rate, so a new
// version neither inherits autonomy nor sheds a bad record.
func (r *Record) Proof(capability string) Proof {
	if r == nil {
		return Proof{}
	}
	s := r.current[capability]
	if s.counted.Total() == 0 || strings.HasSuffix(capability, ":*") {
		return Proof{}
	}
	all := s.all.plus(r.earlier[capability])
	rate := min(s.counted.Good/s.counted.Total(), all.Good/all.Total())
	return Proof{int(math.Round(s.all.Total())), math.Round(1000*rate) / 1000}
}

// Capabilities returns the capabilities for which the registered version has results, sorted.
func (r *Record) Capabilities() (list []string) {
	if r == nil {
		return nil
	}
	for name := range r.current {
		if strings.Contains(name, ":") {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}
