package steps

// A handler builds a question's text again in every replay, so parts of it may vary although the question is the same.
// Only parts that say when or how it was asked may vary: the clock, the signature of a link, and a tracing value. Any
// other difference may be an amount, an order or a commit, and the saved answer must not apply to it.

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// signingParameters are the query parameters that authenticate a link, as opposed to naming its subject.
	signingParameters = `x-(?:amz|goog)-[\w-]+|(?:(?:access|auth|csrf|approval|oauth)[_-]?)?(?:token|signature|nonce)|` +
		`sig|sign|h?mac|jwt|otp|auth|exp|expiry|expires(?:_at)?|awsaccesskeyid|key-pair-id`
	// timeParameters hold the validity of a link. Their names are ambiguous, so they may vary only beside a signature.
	timeParameters = `se|st|ske|skt|t|ts|timestamp|iat`
	// parameterValue ends before the punctuation of the surrounding sentence.
	parameterValue = `[\w%+/=~.:-]*[\w%+/=~-]`
)

var (
	link             = regexp.MustCompile(`\bhttps?://\S+`)
	signingParameter = regexp.MustCompile(`(?i)([?&#;](?:` + signingParameters + `)=)` + parameterValue)
	timeParameter    = regexp.MustCompile(`([?&;](?:` + timeParameters + `)=)\d` + parameterValue)
	tracingValue     = regexp.MustCompile(`(?i)([(\[](?:nonce|attempt|worker|(?:trace|request|correlation)[ _-]?id|trace)[:=# ]+)[\w.-]+`)
	// timestamp matches a date, a time of day, both, or a Unix time in seconds or a smaller unit.
	timestamp = regexp.MustCompile(`\b(?:(?:\d{4}-\d\d-\d\d[T ])?\d\d?:\d\d(?::\d\d)?|\d{4}-\d\d-\d\d|1\d{9}(?:\d{3}){0,3}\b)(?:\.\d+)?`)
)

// sameQuestion reports whether the text old, of the time asked, and the text current, of the time now, are one question.
func sameQuestion(old, current string, asked, now time.Time) bool {
	old = withoutSignatures(old)
	current = withoutSignatures(current)
	sameTime := func(a, b string) bool { return a == b || showsTime(a, asked) || followsClock(a, b, asked, now) }
	return slices.Equal(timestamp.Split(old, -1), timestamp.Split(current, -1)) &&
		slices.EqualFunc(timestamp.FindAllString(old, -1), timestamp.FindAllString(current, -1), sameTime)
}

// withoutSignatures removes the values that sign a link or trace a request.
func withoutSignatures(text string) string {
	text = link.ReplaceAllStringFunc(text, func(url string) string {
		if !signingParameter.MatchString(url) {
			return url
		}
		return timeParameter.ReplaceAllString(url, "$1")
	})
	return tracingValue.ReplaceAllString(signingParameter.ReplaceAllString(text, "$1"), "$1")
}

const (
	clockTolerance = 5 * time.Second
	zoneStep       = 30 * time.Minute
	maxZone        = 14 * time.Hour
	day            = 24 * time.Hour
)

// parseTimestamp returns the time that a timestamp shows, and its precision, or 0. A time of day gets the date of near.
func parseTimestamp(stamp string, near time.Time) (time.Time, time.Duration) {
	if !strings.ContainsAny(stamp, ":-") {
		seconds, _ := strconv.ParseInt(stamp[:10], 10, 64) // the pattern has matched ten digits
		return time.Unix(seconds, 0), time.Second
	}
	if !strings.Contains(stamp, "-") {
		stamp = near.UTC().Format(time.DateOnly) + " " + stamp
	}
	for layout, precision := range map[string]time.Duration{time.DateTime: time.Second, "2006-01-02 15:04": time.Minute, time.DateOnly: day} {
		if shown, err := time.Parse(layout, strings.Replace(stamp, "T", " ", 1)); err == nil {
			return shown, precision
		}
	}
	return time.Time{}, 0
}

// showsTime reports whether a timestamp with seconds is within a few seconds of t, in any time zone.
func showsTime(stamp string, t time.Time) bool {
	shown, precision := parseTimestamp(stamp, t)
	offset := shown.Sub(t)
	switch {
	case precision != time.Second, strings.HasSuffix(stamp, "0:00"): // more probably an appointment
		return false
	case !strings.Contains(stamp, ":"):
		return offset.Abs() < clockTolerance
	}
	return offset.Abs() < 2*maxZone && (offset-offset.Round(zoneStep)).Abs() < clockTolerance
}

// followsClock reports whether a timestamp has advanced as the clock has, like "valid until" the present plus an hour.
// A date alone must be the current one.
func followsClock(old, current string, asked, now time.Time) bool {
	from, precision := parseTimestamp(old, asked)
	to, currentPrecision := parseTimestamp(current, now)
	if precision == 0 || precision != currentPrecision {
		return false
	}
	if precision == day {
		return from.Equal(asked.Truncate(day)) && to.Equal(now.Truncate(day))
	}
	drift := to.Sub(from) - now.Sub(asked)
	switch {
	case !strings.Contains(old, ":") && from.Sub(asked).Abs() > 31*day: // more probably a serial number
		return false
	case strings.Contains(old, ":") && !strings.Contains(old, "-"):
		drift -= drift.Round(day)
	}
	return drift.Abs() < precision+clockTolerance
}
