package driver

import (
	"testing"
	"time"
)

var limitNow = time.Date(2026, 12, 26, 19, 24, 30, 0, time.FixedZone("", 3600))

func TestResetTime(t *testing.T) {
	for text, want := range map[string]string{
		"usage limit reached|1798320304":        "2026-12-26 22:25:04",
		"resets at 2026-12-27T01:00:00Z":        "2026-12-27 02:00:00",
		"try again in 1 day, 2 hours and 3 min": "2026-12-27 21:27:30",
		"Please retry in 1m30.5s.":              "2026-12-26 19:26:00",
		"Try again in 500ms":                    "2026-12-26 19:24:30",
		"Retry-After: 7200":                     "2026-12-26 21:24:30",
		"try again at 9:24 PM.":                 "2026-12-26 21:24:00",
		"try again at 7:24 PM.":                 "2026-12-26 19:25:00",
		"try again at 12:05 AM.":                "2026-12-27 00:05:00",
		"try again at 23:10":                    "2026-12-26 23:10:00",
		"try again at Dec 29th, 2026 10:58 PM.": "2026-12-29 22:58:00",
		"5-hour limit · resets 9:25pm (UTC)":    "2026-12-26 22:25:00",
		"resets Jan 2 at 3pm":                   "2027-01-02 15:00:00",
		"try again at 7:20 PM.":                 "",
		"try again at Dec 29th, 2036 10:58 PM.": "",
		"try again in 99999999999999999 days":   "",
		"try again at 25:00":                    "",
		"try again later":                       "",
	} {
		got := ""
		if at := resetTime(text, limitNow); !at.IsZero() {
			got = at.In(limitNow.Location()).Format(time.DateTime)
		}
		if got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func FuzzResetTime(f *testing.F) {
	f.Add("try again at Dec 29th, 2026 10:58 PM (UTC)")
	f.Add("retry in 1h2m")
	f.Fuzz(func(t *testing.T, text string) {
		if at := resetTime(text, limitNow); at != plausibleReset(at, limitNow) {
			t.Errorf("implausible time %v", at)
		}
	})
}
