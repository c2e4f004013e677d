package cron

import (
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

func mustParse(t testing.TB, expression, zone string) (*Times, *time.Location) {
	t.Helper()
	loc, err := Zone(zone)
	if err != nil {
		t.Fatal(err)
	}
	c, err := Parse(expression, loc, 7)
	if err != nil {
		t.Fatalf("%q: %v", expression, err)
	}
	return c, loc
}

func TestTimes(t *testing.T) {
	for _, c := range []struct{ cron, zone, after, want string }{
		{"30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "03-29T03:00:00+02:00 03-30T02:30:00+02:00"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", "10-25T02:30:00+02:00 10-26T02:30:00+01:00"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-25T01:10:00Z", "10-26T02:30:00+01:00"},
		{"0,30 2,3 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "03-29T03:00:00+02:00 03-29T03:30:00+02:00"},
		{"30 * * * *", "Europe/Berlin", "2026-10-25T00:00:00Z", "10-25T02:30:00+02:00 10-25T02:30:00+01:00 10-25T03:30:00+01:00"},
		{"30 * * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", "03-29T01:30:00+01:00 03-29T03:30:00+02:00"},
		{"30 1 * * *", "America/New_York", "2026-11-01T00:00:00Z", "11-01T01:30:00-04:00 11-02T01:30:00-05:00"},
		{"@daily", "America/Sao_Paulo", "2018-11-03T12:00:00Z", "11-04T01:00:00-02:00 11-05T00:00:00-02:00"},
		{"15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", "10-04T02:30:00+11:00 10-05T02:15:00+11:00"},
		{"0 12 * * *", "Pacific/Apia", "2011-12-29T23:00:00Z", "12-31T00:00:00+14:00 12-31T12:00:00+14:00"},
		{"0 12 * * *", "Europe/Berlin", "2040-12-30T00:00:00Z", "12-30T12:00:00+01:00 12-31T12:00:00+01:00 01-01T12:00:00+01:00"},
		{"0 0 29 2 *", "Asia/Kolkata", "2096-03-01T00:00:00Z", "02-29T00:00:00+05:30"},
		{"*/20 * * * * *", "UTC", "2026-01-01T23:59:20Z", "01-01T23:59:40Z 01-02T00:00:00Z"},
		{"0 9 * * 7", "UTC", "2026-01-01T00:00:00Z", "01-04T09:00:00Z 01-11T09:00:00Z"},
		{"0 9 * JAN SAT-SUN", "UTC", "2026-01-01T00:00:00Z", "01-03T09:00:00Z 01-04T09:00:00Z 01-10T09:00:00Z"},
		{"0 9 * * 1-7/3", "UTC", "2026-01-01T10:00:00Z", "01-04T09:00:00Z 01-05T09:00:00Z 01-08T09:00:00Z"},
		{"0 0 13 * fri", "UTC", "2026-01-08T00:00:00Z", "01-09T00:00:00Z 01-13T00:00:00Z"},
		{"0 9 * * *", "America/Vancouver", "2027-01-05T00:00:00Z", "01-05T09:00:00-07:00"},
		{"@every 1m30s", "UTC", "1970-01-01T00:00:00Z", "01-01T00:00:07Z 01-01T00:01:37Z"},
	} {
		times, zone := mustParse(t, c.cron, c.zone)
		after, _ := time.Parse(time.RFC3339, c.after)
		at := after.Unix()
		for want := range strings.FieldsSeq(c.want) {
			at = times.Next(at)
			if got := time.Unix(at, 0).In(zone).Format(time.RFC3339)[5:]; got != want {
				t.Errorf("%q in %s after %s: %s, want %s", c.cron, c.zone, c.after, got, want)
			}
		}
	}
}

func TestInvalid(t *testing.T) {
	for expression, want := range map[string]string{
		"": "empty", "* * * *": "4 fields", "* * * * * * *": "7 fields", "61 * * * *": `minute "61"`, "* 24 * * *": `hour "24"`, "* * 0 * *": "day of month",
		"* * * foo *": "month", "* * * * 8": "day of week", "* * * * foo-7": "day of week", "*/0 * * * *": "minute", "5-1 * * * *": "minute", "*-5 * * * *": "minute",
		", * * * *": "minute", "*/90 * * * *": "@every", "0 0 L * *": "day of month", "0 0 30 2 *": "never", "0 0 31 4,6 *": "never", "@reboot": "@yearly", "@daily x": "@yearly",
		"@every": "whole seconds", "@every 500ms": "whole seconds", "@every -1h": "whole seconds", "@every 9000h": "whole seconds", "TZ=UTC": "zone",
	} {
		if _, err := Parse(expression, time.UTC, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", expression, err, want)
		}
	}
	for _, name := range []string{"", "Local", "localtime", "right/UTC", "Mars/Olympus", "../etc/passwd", "Europe//Berlin", "Europe", "+02:00"} {
		if _, err := Zone(name); err == nil {
			t.Errorf("zone %q is accepted", name)
		}
	}
}

// Every accepted expression has ascending times, and Last agrees with walking through them.
func FuzzTimes(f *testing.F) {
	for _, expression := range []string{"30 2 * * *", "* * * * * *", "*/7 1-3 * 3,10 sun", "@every 90s", "@monthly", "0 0 29 2 *", "* * 2 25-31 * 0-7/7"} {
		f.Add(expression, uint32(1774742000), uint8(3))
	}
	zone, _ := Zone("Europe/Berlin")
	f.Fuzz(func(t *testing.T, expression string, start uint32, n uint8) {
		c, err := Parse(expression, zone, 0)
		if err != nil {
			return
		}
		all := []int64{int64(start)}
		for i := range 20 {
			next := c.Next(all[i])
			if all = append(all, next); next <= all[i] || next == Never || c.Next(next-1) != next {
				t.Fatalf("times %v", all)
			}
		}
		nth := 1 + int(n%25)
		if got, want := c.Last(all[0], all[20]-1, nth), all[max(20-nth, 1)]; got != want {
			t.Errorf("last %d of %v: %d, want %d", nth, all, got, want)
		}
	})
}

func TestQuestionMarkOnlyInDayFields(t *testing.T) {
	for expression, ok := range map[string]bool{"0 12 * * ? *": false, "0 12 ? * MON *": false, "? * * * *": false, "0 12 * * ?": true, "0 0 12 ? * MON": true} {
		if err := CheckNew(expression); (err == nil) != ok {
			t.Errorf("%s: %v", expression, err)
		}
	}
	mustParse(t, "0 12 * * ? *", "UTC") // a stored schedule keeps running
}

func TestNewerZoneDataWins(t *testing.T) {
	tokyo, _ := readEmbedded("Asia/Tokyo")
	for _, x := range [][3]string{{"tzdata.zi", "# version 2025b\n", "CET"}, {"tzdata.zi", "# version 2999a-dirty\n", "JST"},
		{"+VERSION", "2999a\r\n", "JST"}, {"tzdata.zi", "# version unknown", "CET"}, {"+VERSION", "", "CET"}} {
		d := newerDatabase(fstest.MapFS{x[0]: {Data: []byte(x[1])}, "Europe/Berlin": {Data: tokyo}, "Europe/Rome": {Data: tokyo[:50]}})
		for name, want := range map[string]string{"Europe/Berlin": x[2], "Europe/Rome": "CET", "US/Eastern": "EST"} {
			if zone, err := d.load(name); err != nil || time.Date(2020, 1, 1, 0, 0, 0, 0, zone).Format("MST") != want {
				t.Errorf("%q: %s is not %s in %s: %v", x[1], name, want, d.version, err)
			}
		}
	}
}
