package trust

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
)

// Weights are the faded numbers of good and bad results.
type Weights struct{ Good, Bad float64 }

// Total returns the weight of all results.
func (w Weights) Total() float64 { return w.Good + w.Bad }

func (w Weights) plus(x Weights) Weights { return Weights{w.Good + x.Good, w.Bad + x.Bad} }

func weightsOf(e *control.Evidence) Weights { return Weights{count(e.Good), count(e.Bad)} }

// count returns a stored weight as a number of results.
func count(weight uint64) float64 { return float64(weight) / control.ResultWeight }

// faultsOf is weightsOf without the refused inputs.
func faultsOf(e *control.Evidence) Weights {
	return Weights{count(e.Good), count(e.Bad - min(e.Bad, e.Declined))}
}

// byTime sorts results in place, and returns the latest.
func byTime(list []control.RecentResult) []control.RecentResult {
	slices.SortStableFunc(list, func(x, y control.RecentResult) int { return cmp.Compare(x.Millis, y.Millis) })
	return list[max(0, len(list)-control.MaxRecentResults):]
}

// Record is an immutable view of an agent's evidence at one time. A nil Record has no evidence.
type Record struct {
	Weights // of all capabilities; other versions count only until the registered one has enough results

	until   int64             // when the view must be computed again
	current map[string]series // the registered version's results by capability, and by action if it is scattered
	earlier Weights           // results whose capability and version are unknown

	production *Record // see live; nil if there are no evaluations
}

// series is the evidence for one capability or action.
type series struct {
	all    Weights
	ranked Weights // all, or the results since a change
	until  int64   // when ranked changes without a new result; 0: never
	proof  Proof
}

// An action is scattered if its tasks rarely repeat a target, as in review:pr-4711. Its targets then say more
// together than each alone.
const (
	scatteredTargets = 4 // at least this many
	fewResults       = 3 // with a mean number of results below this
)

func newRecord(list []control.Evidence, version string, now int64) *Record {
	r := summarize(mergeEvaluations(list, now), version, now)
	if slices.ContainsFunc(list, control.Evidence.OfEvaluations) {
		r.production = summarize(withoutEvaluations(list), version, now)
	}
	return r
}

func summarize(list []control.Evidence, version string, now int64) *Record {
	r := &Record{until: now + recordFreshMillis, current: make(map[string]series, len(list))}
	type action struct {
		Weights
		entries []int
		pooled  bool
	}
	var own Weights
	actions := map[string]action{}
	for i := range list {
		e := list[i].At(now)
		w := weightsOf(&e)
		r.Weights = r.plus(faultsOf(&e))
		if e.Version != version || e.Capability == control.AnyCapability {
			if e.Capability == control.AnyCapability {
				r.earlier = r.earlier.plus(faultsOf(&e))
			}
			continue
		}
		own = own.plus(faultsOf(&e))
		s := seriesOf(w, e.Recent, now)
		s.proof.Weights = faultsOf(&e)
		if e.Bad > 0 {
			s.proof.recent = slices.Clone(e.Recent)
		}
		r.put(e.Capability, s)
		if len(list) >= scatteredTargets {
			name, target, _ := strings.Cut(e.Capability, ":")
			a := actions[name]
			actions[name] = action{a.plus(w), append(a.entries, i), a.pooled || target == "*"}
		}
	}
	if own.Total() >= established {
		r.Weights = own.plus(r.earlier)
	}
	for name, a := range actions {
		if a.pooled || len(a.entries) >= scatteredTargets && a.Total() < fewResults*float64(len(a.entries)) {
			var recent []control.RecentResult
			for _, i := range a.entries {
				recent = append(recent, list[i].Recent...)
			}
			r.put(name, seriesOf(a.Weights, byTime(recent), now))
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
// run of latest results with the results before it. If one is significantly worse, the forecast uses that run, until a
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

func seriesOf(all Weights, recent []control.RecentResult, now int64) series {
	s, most := series{all: all, ranked: all}, float64(changeThreshold)
	if all.Bad < changeFailures || len(recent) < changeFailures {
		return s
	}
	last := recent[len(recent)-1].Millis
	probation := probationResults * (last - recent[0].Millis) / int64(len(recent)-1)
	end := last + max(probation, minProbationMillis)
	if now >= end {
		return s
	}
	var run, worst Weights
	for _, x := range slices.Backward(recent) {
		if x.Kind == control.ResultGood {
			run.Good++
			continue
		}
		run.Bad++
		before := all.Total() - run.Total()
		if run.Bad < changeFailures || before < changeBaseline {
			continue
		}
		if ratio := run.surprise(1 - (max(all.Bad-run.Bad, 0)+1)/(before+2)); ratio > most {
			worst, most = run, ratio
		}
	}
	switch {
	case most >= certainChange:
		s.ranked, s.until = worst, end
	case most > changeThreshold && recent[len(recent)-1].Kind != control.ResultGood && now <= last+probation:
		s.ranked, s.until = worst, last+probation+1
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
		if old := r.earlier; old.Total() > 0 {
			declared = (declared + Estimate(old.Good, old.Total(), declared)) / 2
		}
		w = r.seriesFor(capability, wildcard).ranked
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

// seriesFor returns the results for a capability. If it has few and pool is set, those of a scattered action count.
func (r *Record) seriesFor(capability string, pool bool) series {
	if r == nil {
		return series{}
	}
	s := r.current[capability]
	if pooled, ok := r.current[actionOf(capability)]; ok && pool && s.all.Total() < fewResults {
		return pooled
	}
	return s
}

// Proof is a version's case for autonomy.
type Proof struct {
	Weights
	recent []control.RecentResult
}

// Results returns the number of results.
func (w Weights) Results() int { return int(math.Round(w.Total())) }

// Rate returns the share of good results.
func (w Weights) Rate() float64 { return math.Round(1000*w.Good/w.Total()) / 1000 }

// peak returns the best record of at least the given size that the version had during its latest results. An agent
// without autonomy gets no tasks with which to regain it, so a few failures must not cost it. Wrong answers always count.
func (p Proof) peak(results int) Weights {
	best, w := p.Weights, p.Weights
	for _, x := range slices.Backward(p.recent) {
		switch x.Kind {
		case control.ResultGood:
			w.Good--
		case control.ResultBad:
			w.Bad = max(0, w.Bad-1)
		}
		if w.Results() >= results && w.Rate() > best.Rate() {
			best = w
		}
	}
	return best
}

// Proof returns the registered version's live evidence for exactly one capability.
func (r *Record) Proof(capability string) Proof {
	if strings.HasSuffix(capability, ":*") {
		return Proof{}
	}
	return r.live().seriesFor(capability, false).proof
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
