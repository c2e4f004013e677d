package trust

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
)

const (
	suspendRatio     = 7 // of the latest answers
	revokeRatio      = 18
	revokeTotalRatio = 9 // of all answers, which change too slowly to be many independent tests
	highestPromise   = 0.95
	liveMargin       = 0.15 // live tasks differ from test cases, so a rate this far below the promise is acceptable
)

// promised returns the share of correct answers that test results promise for a capability, or 0 if none covers it.
func promised(results []control.TestResult, capability string) (rate float64) {
	action, target, _ := strings.Cut(capability, ":")
	for i := range results {
		if r := &results[i]; r.Set == "" || pattern.Covers(r.Capability, action, target) {
			rate = max(rate, api.LowestMinScore, float64(r.MinScore)/control.FullScore)
		}
	}
	return rate
}

func floorOf(promise float64) float64 { return max(api.LowestMinScore, promise-liveMargin) }

// surprise returns the log-likelihood ratio of w's own success rate against a higher one, or else 0.
func (w Weights) surprise(rate float64) float64 {
	if w.Good >= rate*w.Total() {
		return 0
	}
	ratio := w.Bad * math.Log(w.Bad/w.Total()/(1-rate))
	if w.Good > 0 {
		ratio += w.Good * math.Log(w.Good/w.Total()/rate)
	}
	return ratio
}

// answers are the correct and wrong answers for a capability or action.
type answers struct {
	Weights
	recent []control.RecentResult
}

func (a answers) with(e *control.Evidence) answers {
	return answers{a.plus(Weights{count(e.Good), count(e.Wrong)}), append(a.recent, e.Recent...)}
}

// answerKey has an action where targets count together, because some agents rarely repeat one.
type answerKey struct {
	name    string
	promise float64
}

func answersOf(list []control.Evidence, version string, results []control.TestResult) map[answerKey]answers {
	all := map[answerKey]answers{}
	for i := range list {
		if e := &list[i]; e.Version == version {
			for _, name := range [...]string{e.Capability, actionOf(e.Capability)} {
				key := answerKey{name, promised(results, e.Capability)}
				all[key] = all[key].with(e)
			}
		}
	}
	return all
}

func (w Weights) breaks(promise, ratio float64) bool {
	return w.Good < floorOf(promise)*w.Total() && w.surprise(min(promise, highestPromise)) >= ratio
}

// decline returns the latest answers if they break a promise.
func (a answers) decline(promise, ratio float64) (w Weights, ok bool) {
	for _, x := range slices.Backward(byTime(a.recent)) {
		switch x.Kind {
		case control.ResultGood:
			w.Good++
		case control.ResultRejected:
			w.Bad++
			if w.breaks(promise, ratio) {
				return w, true
			}
		}
	}
	return w, false
}

// mistaken returns the actions, as ACTION:*, whose latest answers suspend a standing. Without a certificate, its own
// record is the promise.
func (s *standing) mistaken() []string {
	if s.judged == s.holder.changes {
		return s.barred
	}
	s.judged, s.barred = s.holder.changes, nil
	rejected := func(x control.RecentResult) bool { return x.Kind == control.ResultRejected }
	if !slices.ContainsFunc(s.holder.Evidence, func(e control.Evidence) bool {
		return e.Wrong > 0 && e.Version == s.version && slices.ContainsFunc(e.Recent, rejected)
	}) {
		return nil
	}
	for key, a := range answersOf(withoutEvaluations(s.holder.Evidence), s.version, s.certified) {
		if strings.Contains(key.name, ":") { // a trial task may never have this target
			continue
		}
		if _, ok := a.decline(max(key.promise, (a.Good+1)/(a.Total()+2)), suspendRatio); ok {
			s.barred = append(s.barred, key.name+":*")
		}
	}
	return s.barred
}

// Refutation returns how a version's wrong answers contradict its test results, or "" if they do not. The text names
// no capability, because the evidence may come from a fleet that the reader cannot see.
func (t *Tallies) Refutation(agent, version string, results []control.TestResult, now int64) string {
	list, _ := t.evidenceOf(agent, now)
	for key, a := range answersOf(list, version, results) {
		w, broken := a.Weights, a.breaks(key.promise, revokeTotalRatio)
		if !broken {
			w, broken = a.decline(key.promise, revokeRatio)
		}
		if broken {
			return fmt.Sprintf("%.0f of %.0f recent answers for a certified capability were wrong, and at least %.0f%% must be correct", w.Bad, w.Total(), 100*floorOf(key.promise))
		}
	}
	return ""
}
