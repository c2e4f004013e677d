package ledger

import (
	"cmp"
	"slices"
	"strings"
)

// Evidence is what is known about the results of one version of an agent for one capability. The
// arithmetic uses integers, so the control shard and a node that adds pending results agree exactly.
type Evidence struct {
	Capability  string // action:target; ACTION:* or AnyCapability for pooled evidence
	Version     string // see AgentVersion; empty for AnyCapability
	Good, Bad   uint64 // weights as of FadedMillis; a new result weighs ResultWeight
	FirstMillis int64  // time of the first result
	FadedMillis int64
	Recent      []RecentResult // oldest first
}

// RecentResult is one of the latest results in an [Evidence].
type RecentResult struct {
	Millis int64
	Bad    bool
}

// Limits and units of [Evidence].
const (
	MaxEvidence      = 128 // entries per agent; the lightest are pooled by action
	EvidenceWindow   = 500 // total weight of an entry, in results; each further one fades the others
	MaxRecentResults = 24
	ResultWeight     = 1_000_000
	// EvidenceHalfLifeDays is the age at which a result has half its weight.
	EvidenceHalfLifeDays = 30
	// AnyCapability holds the evidence whose capability is no longer known.
	AnyCapability = "*:*"
)

const (
	dailyFading = 977_160 // of ResultWeight: 2^(-1/EvidenceHalfLifeDays)
	// failureMemory makes an entry with failures this much harder to pool, so that an agent cannot bury
	// it under easy tasks.
	failureMemory = 8
)

// ResultKind says how [Results] change evidence. The values are part of the encoding.
type ResultKind uint8

// The kinds of results.
const (
	ResultGood  ResultKind = iota // a completion
	ResultBad                     // a failure, a lost lease or a result that a gate refused
	ResultWrong                   // a verdict turns the completion at Millis into a failure
)

// Results are consecutive attempts that ended in the same way.
type Results struct {
	Kind   ResultKind
	Millis int64 // when the attempts ended, in their shard's ledger time
	N      uint32
}

// ResultLog lists an agent's results for one capability, oldest first.
type ResultLog struct {
	Agent, Capability string
	Version           string // empty: the registered version
	Results           []Results
}

// At returns e with its weights faded until now. They fade after each whole day.
func (e Evidence) At(now int64) Evidence {
	days := max(0, now-e.FadedMillis) / dayMillis
	e.FadedMillis += days * dayMillis
	for factor := uint64(dailyFading); days > 0; days, factor = days/2, factor*factor/ResultWeight {
		if days%2 == 1 {
			e.Good, e.Bad = e.Good*factor/ResultWeight, e.Bad*factor/ResultWeight
		}
	}
	return e
}

// weigh adds results, and scales the weights down to the window.
func (e *Evidence) weigh(good, bad uint64) {
	const window = EvidenceWindow * ResultWeight
	if all := good + bad; all >= window {
		parts := all / ResultWeight
		e.Good = min(good/parts*EvidenceWindow, window)
		e.Bad = window - e.Good
		return
	}
	if old, room := e.Good+e.Bad, window-good-bad; old > room {
		e.Good = e.Good * room / old
		e.Bad = room - e.Good
	}
	e.Good, e.Bad = e.Good+good, e.Bad+bad
}

func (e *Evidence) add(r Results) {
	*e = e.At(r.Millis)
	weight := uint64(min(r.N, EvidenceWindow)) * ResultWeight
	if r.Kind == ResultWrong {
		e.Good -= min(e.Good, weight)
		for i, left := len(e.Recent)-1, r.N; i >= 0 && left > 0; i-- {
			if e.Recent[i] == (RecentResult{Millis: r.Millis}) {
				e.Recent[i].Bad, left = true, left-1
			}
		}
		e.weigh(0, weight)
		return
	}
	if r.Kind == ResultGood {
		e.weigh(weight, 0)
	} else {
		e.weigh(0, weight)
	}
	n := int(min(r.N, MaxRecentResults))
	e.Recent = slices.Delete(e.Recent, 0, max(0, len(e.Recent)+n-MaxRecentResults))
	for range n {
		e.Recent = append(e.Recent, RecentResult{r.Millis, r.Kind == ResultBad})
	}
}

// CloneEvidence returns a copy of list that [AddResults] may modify.
func CloneEvidence(list []Evidence) []Evidence {
	list = slices.Clone(list)
	for i := range list {
		list[i].Recent = slices.Clone(list[i].Recent)
	}
	return list
}

// AddResults adds results of the given version to an agent's evidence, in place, and returns the list.
// A wrong answer goes to the version that gave it.
func AddResults(list []Evidence, capability, version string, r Results) []Evidence {
	i := -1
	if r.Kind == ResultWrong {
		i = authorOf(list, capability, r.Millis)
	}
	if i < 0 {
		i = findEvidence(list, capability, version)
	}
	if i < 0 {
		list = makeRoom(list, version, r.Millis)
		i, list = len(list), append(list, Evidence{Capability: capability, Version: version, FirstMillis: r.Millis, FadedMillis: r.Millis})
	}
	list[i].add(r)
	return list
}

func findEvidence(list []Evidence, capability, version string) int {
	for i := range list {
		if list[i].Capability == capability && list[i].Version == version {
			return i
		}
	}
	return -1
}

// authorOf returns the entry that counted a completion at the given time, or -1.
func authorOf(list []Evidence, capability string, millis int64) int {
	for _, name := range [...]string{capability, poolOf(capability), AnyCapability} {
		found := -1
		for i := range list {
			switch e := &list[i]; {
			case e.Capability != name || e.FirstMillis > millis:
			case slices.Contains(e.Recent, RecentResult{Millis: millis}):
				return i
			case found < 0 || e.FirstMillis >= list[found].FirstMillis:
				found = i
			}
		}
		if found >= 0 {
			return found
		}
	}
	return -1
}

func poolOf(capability string) string {
	action, _, _ := strings.Cut(capability, ":")
	return action + ":*"
}

// makeRoom pools the lightest entries until the list has room for another one. It deletes no result.
func makeRoom(list []Evidence, version string, now int64) []Evidence {
	for created := -1; len(list) >= MaxEvidence; {
		from := lightest(list, version, created, now)
		e := list[from].At(now)
		to := findEvidence(list, poolOf(e.Capability), e.Version)
		if to < 0 && created < 0 {
			list[from].Capability, created = poolOf(e.Capability), from
			continue
		}
		if to < 0 || to == from {
			to = findEvidence(list, AnyCapability, "")
		}
		if to < 0 {
			list[from].Capability, list[from].Version = AnyCapability, ""
			continue
		}
		list[to] = list[to].At(now)
		list[to].weigh(e.Good, e.Bad)
		list[to].FirstMillis = min(list[to].FirstMillis, e.FirstMillis)
		recent := append(list[to].Recent, e.Recent...)
		slices.SortStableFunc(recent, func(a, b RecentResult) int { return cmp.Compare(a.Millis, b.Millis) })
		list[to].Recent = slices.Delete(recent, 0, max(0, len(recent)-MaxRecentResults))
		list = slices.Delete(list, from, from+1)
	}
	return list
}

// lightest returns the entry that says the least about the given version, other than the one at except.
func lightest(list []Evidence, version string, except int, now int64) int {
	found, least := -1, uint64(0)
	for i := range list {
		if i == except || list[i].Capability == AnyCapability && list[i].Version == "" {
			continue
		}
		e := list[i].At(now)
		weight := failureMemory * e.Bad
		if e.Version == version {
			weight += e.Good
		}
		if found < 0 || weight < least {
			found, least = i, weight
		}
	}
	return found
}

// CountedEvidence returns the evidence of attempts whose capabilities and versions were not recorded.
func CountedEvidence(c Counts, now int64) []Evidence {
	const most = 1 << 40 // keeps the weights from overflowing
	e := Evidence{Capability: AnyCapability, FadedMillis: now}
	if e.weigh(min(c.Completed, most)*ResultWeight, min(c.Failed+c.Lost, most)*ResultWeight); e.Good+e.Bad == 0 {
		return nil
	}
	return []Evidence{e}
}

func appendEvidence(dst []byte, list []Evidence) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		e := &list[i]
		dst = appendUint(appendUint(appendString(appendString(dst, e.Capability), e.Version), e.Good), e.Bad)
		dst = appendUint(appendInt(appendInt(dst, e.FirstMillis), e.FadedMillis), uint64(len(e.Recent)))
		last := e.FadedMillis
		for _, x := range e.Recent {
			dst, last = appendBool(appendInt(dst, x.Millis-last), x.Bad), x.Millis
		}
	}
	return dst
}

func readEvidence(r *reader) (list []Evidence) {
	for range r.count(7) {
		e := Evidence{r.string(), r.string(), r.uint(), r.uint(), r.int(), r.int(), nil}
		last := e.FadedMillis
		for range r.count(2) {
			last += r.int()
			e.Recent = append(e.Recent, RecentResult{last, r.bool()})
		}
		list = append(list, e)
	}
	return list
}

func appendResultLogs(dst []byte, list []ResultLog) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		l := &list[i]
		dst = appendUint(appendString(appendString(appendString(dst, l.Agent), l.Capability), l.Version), uint64(len(l.Results)))
		last := int64(0)
		for _, x := range l.Results {
			dst, last = appendUint(appendInt(append(dst, uint8(x.Kind)), x.Millis-last), uint64(x.N)), x.Millis
		}
	}
	return dst
}

func readResultLogs(r *reader) (list []ResultLog) {
	for range r.count(4) {
		l := ResultLog{r.string(), r.string(), r.string(), nil}
		last := int64(0)
		for range r.count(3) {
			kind := ResultKind(r.u8())
			last += r.int()
			l.Results = append(l.Results, Results{kind, last, r.uint32()})
		}
		list = append(list, l)
	}
	return list
}
