package driver

import (
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// maxReset is the latest believable end of a usage limit. Quotas last a month at most.
const maxReset = 40 * 24 * time.Hour

var (
	limitText = lazyregexp.New(`(?i)(usage|rate|weekly|monthly|session|hour|spend|spending)[ _-]?(limit|cap\b)|hit your [\w -]*limit|too many requests|` +
		`(status|error|http)\W{1,3}429\b|\(429\)|quota exceeded|(insufficient_|current )quota|credit balance is too low|out of (credits|extra usage)|` +
		`resource.exhausted|exhausted your (\w+ )?(quota|capacity)`)
	loginText = lazyregexp.New(`(?i)(status|error|http)\W{1,3}401\b|\bunauthorized\b|authentication[ _](failed|error)|not logged in|run /login|codex login|` +
		`(invalid|incorrect)[ _](x-)?api[ _-]key|(sign|log) in again|missing environment variable|` +
		`api key (is )?(not valid|missing|expired)|unauthenticated|authentication required`)
	forgottenText = lazyregexp.New(`(?i)no (conversation|rollout|saved session) found|(thread|session|conversation) not found|requires a valid session ID`)

	resetEpoch = lazyregexp.New(`(?i)(?:\||resets_?at"?[:= ]+)(\d{10})\b`)
	resetStamp = lazyregexp.New(`(?i)(?:again|resets?|until) (?:at |on |after )?(\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d))`)
	resetDelay = lazyregexp.New(`(?i)(?:again|retry|resets?)[ -](?:in|after):? ((?:\d[\d.]* ?[a-z]*[ ,]*(?:and )?)+)`)
	delayPart  = lazyregexp.New(`(\d+(?:\.\d+)?) ?(ms|milli|mo|[dhms]|$)`)
	resetClock = lazyregexp.New(`(?i)(?:again|resets?|until) (?:at |on |after )?(?:([a-z]{3})[a-z]* (\d{1,2})(?:st|nd|rd|th)?,? (?:(\d{4}),? )?(?:at )?)?` +
		`(\d{1,2})(?::(\d\d))?[ \x{202f}]?([ap]m)?(?: \(([\w/+-]+)\)| (UTC))?`)
	delayUnits = map[string]time.Duration{"ms": time.Millisecond, "milli": time.Millisecond, "": time.Second, "s": time.Second,
		"m": time.Minute, "h": time.Hour, "d": 24 * time.Hour, "mo": 30 * 24 * time.Hour}
)

// errorStatus classifies an agent's error by its HTTP status, or by its text if that is 0. It must
// not be given the model's own words, which may well be about rate limits.
func errorStatus(status int, text string) Status {
	switch {
	case status == 429:
		return Limited
	case status == 401:
		return Unauthorized
	case status >= 500:
		return Failed
	case limitText().MatchString(text):
		return Limited
	case loginText().MatchString(text):
		return Unauthorized
	}
	return Failed
}

// resetTime finds the end of a usage limit in an error's text, or returns zero. A time of day without
// a zone is in the location of now.
func resetTime(text string, now time.Time) time.Time {
	if m := resetEpoch().FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64)
		return plausibleReset(time.Unix(seconds, 0), now)
	}
	if m := resetStamp().FindStringSubmatch(text); m != nil {
		t, _ := time.Parse(time.RFC3339, m[1])
		return plausibleReset(t, now)
	}
	if m := resetDelay().FindStringSubmatch(text); m != nil {
		var delay float64
		for _, part := range delayPart().FindAllStringSubmatch(strings.ToLower(m[1]), -1) {
			n, _ := strconv.ParseFloat(part[1], 64)
			delay += n * float64(delayUnits[part[2]])
		}
		if delay > 0 && delay <= float64(maxReset) {
			return now.Add(time.Duration(delay))
		}
	}
	if m := resetClock().FindStringSubmatch(text); m != nil {
		return plausibleReset(clockTime(m, now), now)
	}
	return time.Time{}
}

// clockTime interprets a match of resetClock.
func clockTime(m []string, now time.Time) time.Time {
	number := func(i int) int { n, _ := strconv.Atoi(m[i]); return n }
	hour, minute, half := number(4), number(5), strings.ToLower(m[6])
	if m[5] == "" && half == "" || minute > 59 || hour > 23 || half != "" && hour > 12 {
		return time.Time{}
	}
	if half != "" {
		hour = hour%12 + map[string]int{"pm": 12}[half]
	}
	if name := m[7] + strings.ToUpper(m[8]); name != "" {
		if zone, err := time.LoadLocation(name); err == nil {
			now = now.In(zone)
		}
	}
	year, month, day := now.Date()
	if m[1] != "" {
		named, err := time.Parse("Jan", m[1])
		if err != nil {
			return time.Time{}
		}
		if m[3] != "" {
			year = number(3)
		} else if named.Month() < month {
			year++
		}
		month, day = named.Month(), number(2)
	}
	t := time.Date(year, month, day, hour, minute, 0, 0, now.Location())
	switch past := now.Sub(t); {
	case past >= 0 && past < time.Minute: // Codex omits the seconds
		return t.Add(time.Minute)
	case past > time.Hour && m[1] == "": // less than that is a wrong clock, not tomorrow
		return t.AddDate(0, 0, 1)
	}
	return t
}

// plausibleReset returns t, or zero if t is long past or too far ahead.
func plausibleReset(t, now time.Time) time.Time {
	if t.Before(now.Add(-time.Minute)) || t.After(now.Add(maxReset)) {
		return time.Time{}
	}
	return t
}
