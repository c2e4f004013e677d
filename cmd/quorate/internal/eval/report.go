package eval

import (
	"cmp"
	"maps"
	"slices"
)

// maxAllPairs is the number of candidates up to which all pairs are compared. More are compared with the first.
const maxAllPairs = 5

// Report is the result of an evaluation.
type Report struct {
	EvalSet   string  `json:"eval_set"`
	SessionID string  `json:"session_id"`
	Scores    []Score `json:"scores"`
	// Total covers all runs if the agents shared the cases among themselves.
	Total       *Score         `json:"total,omitempty"`
	Difference  *Comparison    `json:"difference,omitempty"` // set if there are exactly two scores
	Comparisons []Comparison   `json:"comparisons,omitempty"`
	Wrong       []Outcome      `json:"wrong,omitempty"`
	Errors      []Outcome      `json:"errors,omitempty"` // failed, unscored and unanswered runs
	Unreported  int            `json:"unreported_verdicts,omitempty"`
	Skipped     map[string]int `json:"skipped,omitempty"` // see [Set.Skipped]

	Outcomes []Outcome `json:"-"` // without the results that are correct
}

// Score counts the runs of one candidate. Of is the sum of Right, Wrong, Errors and Unanswered.
type Score struct {
	Name       string  `json:"name"`
	Right      int     `json:"right"`
	Of         int     `json:"of"`
	Share      float64 `json:"share"`
	Low        float64 `json:"low"` // bounds of the 95% confidence interval
	High       float64 `json:"high"`
	Seconds    float64 `json:"median_seconds"` // without the time in the queue
	Wrong      int     `json:"wrong"`
	Errors     int     `json:"errors"` // failed and unscored runs
	Unanswered int     `json:"unanswered"`
	Cases      int     `json:"cases"`
	Timed      int     `json:"timed"` // runs that Seconds is based on

	times []float64
	cases map[int]tally
}

// tally counts the runs of one case that say something about the candidate: correct, wrong or failed.
type tally struct{ right, of int }

// Comparison is the difference between two candidates. Its Score has only a name, a share with its
// interval, and the number of cases.
type Comparison struct {
	Score
	Paired      bool     `json:"paired"`
	Won         int      `json:"won"` // cases in which the second candidate did better
	Lost        int      `json:"lost"`
	P           *float64 `json:"p_value,omitempty"` // only if paired
	Significant bool     `json:"significant"`
}

// Candidates returns the scores that stand for whole sets: the total if several agents shared the cases,
// and otherwise all.
func (r *Report) Candidates() []Score {
	if r.Total != nil && len(r.Scores) > 1 {
		return []Score{*r.Total}
	}
	return r.Scores
}

// Scored reports whether any run has a result that was found correct or wrong.
func (r *Report) Scored() bool {
	return slices.ContainsFunc(r.Scores, func(s Score) bool { return s.Right+s.Wrong > 0 })
}

func newReport(set *Set, subjects []Subject, outcomes []Outcome, times map[string]float64) *Report {
	r := &Report{Outcomes: outcomes, Scores: []Score{}, Skipped: set.Skipped}
	var names []string
	for _, s := range subjects {
		names = append(names, s.Name)
	}
	if subjects[0].Name == "" {
		names = nameByAgent(set, subjects[0], outcomes)
		r.Total = &Score{Name: "total"}
	}
	scores := map[string]*Score{}
	for _, name := range names {
		scores[name] = &Score{Name: name}
	}
	for i := range outcomes {
		o := &outcomes[i]
		for _, s := range []*Score{scores[o.Name], r.Total} {
			if s != nil {
				s.count(o, times)
			}
		}
		if o.Verdict == Incorrect {
			r.Wrong = append(r.Wrong, *o)
		} else if o.Verdict != Correct {
			r.Errors = append(r.Errors, *o)
		}
	}
	for _, name := range names {
		r.Scores = append(r.Scores, *scores[name].finish())
	}
	if r.Total != nil {
		r.Total.finish()
	}
	for _, list := range [][]Outcome{r.Wrong, r.Errors} {
		slices.SortStableFunc(list, func(a, b Outcome) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Case, b.Case)) })
	}
	r.compare()
	return r
}

// nameByAgent returns the agents that ran cases. Runs that no agent took count against the only agent, if
// there is just one, and otherwise only in the total. Without any agent, the name is the capability.
func nameByAgent(set *Set, s Subject, outcomes []Outcome) []string {
	agents := map[string]bool{}
	for i := range outcomes {
		agents[outcomes[i].Name] = true
	}
	delete(agents, "")
	names := slices.Sorted(maps.Keys(agents))
	if first := &set.Cases[0].Task; len(names) == 0 {
		names = []string{cmp.Or(s.Action, first.Action) + ":" + cmp.Or(s.Target, first.Target)}
	}
	for i := range outcomes {
		if len(names) == 1 {
			outcomes[i].Name = names[0]
		}
	}
	return names
}

func (s *Score) count(o *Outcome, times map[string]float64) {
	if s.cases == nil {
		s.cases = map[int]tally{}
	}
	t := s.cases[o.Case]
	switch s.Of++; o.Verdict {
	case Correct:
		s.Right, t.right, t.of = s.Right+1, t.right+1, t.of+1
	case Incorrect:
		s.Wrong, t.of = s.Wrong+1, t.of+1
	case Failed:
		s.Errors, t.of = s.Errors+1, t.of+1
	case Unscored:
		s.Errors++
	default:
		s.Unanswered++
	}
	s.cases[o.Case] = t
	if seconds, ok := times[o.TaskID]; ok {
		s.times = append(s.times, seconds)
	}
}

func (s *Score) finish() *Score {
	s.Share, s.Cases, s.Timed = float64(s.Right)/float64(s.Of), len(s.cases), len(s.times)
	s.Low, s.High = wilson(s.Share, s.Cases)
	if slices.Sort(s.times); s.Timed > 0 {
		s.Seconds = (s.times[(s.Timed-1)/2] + s.times[s.Timed/2]) / 2
	}
	return s
}

// rates returns the share of correct runs for each of the given cases that has a tally.
func (s *Score) rates(cases []int) (list []float64) {
	for _, c := range cases {
		if t := s.cases[c]; t.of > 0 {
			list = append(list, float64(t.right)/float64(t.of))
		}
	}
	return list
}

func (r *Report) compare() {
	for i := range r.Scores {
		for j := i + 1; j < len(r.Scores) && (i == 0 || len(r.Scores) <= maxAllPairs); j++ {
			if c, ok := compare(&r.Scores[i], &r.Scores[j], r.Total != nil); ok {
				r.Comparisons = append(r.Comparisons, c)
			}
		}
	}
	holm(r.Comparisons)
	for i := range r.Comparisons {
		c := &r.Comparisons[i]
		if !c.Paired { // the interval is not adjusted for several comparisons
			c.Significant = len(r.Comparisons) == 1 && (c.Low > 0 || c.High < 0)
		} else if c.Significant = *c.P < significance && c.Share*float64(c.Won-c.Lost) > 0; !c.Significant {
			c.Low, c.High = min(c.Low, 0), max(c.High, 0) // the interval is approximate, and must not contradict the exact test
		}
	}
	if len(r.Scores) == 2 && len(r.Comparisons) == 1 {
		r.Difference = &r.Comparisons[0]
	}
}

// compare returns b's share minus a's on the cases that both answered. If the two shared the cases among
// themselves, and have fewer than half of them in common, it compares them as independent samples instead.
func compare(a, b *Score, shared bool) (c Comparison, ok bool) {
	c.Name = b.Name + " less " + a.Name
	casesA, casesB := slices.Sorted(maps.Keys(a.cases)), slices.Sorted(maps.Keys(b.cases))
	common := slices.DeleteFunc(slices.Clone(casesA), func(i int) bool { return a.cases[i].of == 0 || b.cases[i].of == 0 })
	x, y := a.rates(casesA), b.rates(casesB)
	if all := len(x) + len(y) - len(common); shared && 2*len(common) < all && len(x) > 0 && len(y) > 0 {
		c.Share, c.Cases = mean(y)-mean(x), all
		c.Low, c.High = newcombe(mean(x), len(x), mean(y), len(y), 0)
		return c, true
	}
	if len(common) == 0 {
		return c, false
	}
	x, y = a.rates(common), b.rates(common)
	for i := range x {
		if y[i] > x[i] {
			c.Won++
		} else if y[i] < x[i] {
			c.Lost++
		}
	}
	c.Paired, c.Share, c.Cases, c.P = true, mean(y)-mean(x), len(common), new(signTest(c.Won, c.Lost))
	c.Low, c.High = newcombe(mean(x), len(x), mean(y), len(y), correlation(x, y))
	return c, true
}
