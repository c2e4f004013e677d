package cron

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	robfig "github.com/robfig/cron/v3"
)

// MaxEvery is the longest interval of @every.
const MaxEvery = 366 * 24 * time.Hour

var parser = robfig.NewParser(robfig.SecondOptional | robfig.Minute | robfig.Hour | robfig.Dom | robfig.Month | robfig.Dow | robfig.Descriptor)

// Parse returns the times of an expression in a zone. The intervals of @every count from anchor.
func Parse(expression string, zone *time.Location, anchor int64) (*Times, error) {
	fields := strings.Fields(strings.ToLower(expression))
	switch n := len(fields); {
	case n == 0:
		return nil, errors.New("the expression is empty")
	case strings.Contains(fields[0], "="):
		return nil, errors.New("the time zone belongs in the field zone")
	case fields[0] == "@every":
		return parseEvery(strings.Join(fields[1:], ""), anchor)
	case fields[0][0] == '@':
	case n != 5 && n != 6:
		return nil, fmt.Errorf("it has %d fields; want 5, or 6 with leading seconds", n)
	default:
		if err := checkFields(fields); err != nil {
			return nil, err
		}
		fields[n-1] = sundayAsZero(fields[n-1])
	}
	parsed, err := parser.Parse(strings.Join(fields, " "))
	if err != nil {
		return nil, fieldError(fields, err)
	}
	t := &Times{sets: parsed.(*robfig.SpecSchedule), zone: zone}
	if t.nextWall(0) == Never {
		return nil, errors.New("it never fires, because none of its months has that day")
	}
	return t, nil
}

func parseEvery(interval string, anchor int64) (*Times, error) {
	d, err := time.ParseDuration(interval)
	if err != nil || d < time.Second || d > MaxEvery || d%time.Second != 0 {
		return nil, fmt.Errorf("@every needs whole seconds from 1s to %gh, such as 90s or 1h30m", MaxEvery.Hours())
	}
	return &Times{every: int64(d / time.Second), anchor: anchor}, nil
}

// item is the syntax of one element of a list. The library ignores some text, such as the end of *-5.
var item = regexp.MustCompile(`^(\*|\?|(\d{1,2}|[a-z]{3})(-(\d{1,2}|[a-z]{3}))?)(/\d{1,2})?$`)

var fieldNames = [...]string{"second", "minute", "hour", "day of month", "month", "day of week"}

var fieldSpans = [...]int{60, 60, 24, 31, 12, 7}

func checkFields(fields []string) error {
	for i, field := range fields {
		for x := range strings.SplitSeq(field, ",") {
			if !item.MatchString(x) {
				return fmt.Errorf("%s %q: want *, a value, a range such as 1-5 or a step such as */15", fieldNames[len(fieldNames)-len(fields)+i], x)
			}
			_, step, _ := strings.Cut(x, "/")
			if n, _ := strconv.Atoi(step); n > fieldSpans[len(fieldSpans)-len(fields)+i] {
				return fmt.Errorf("%s %q: the step exceeds the field's range; use @every for a longer interval", fieldNames[len(fieldNames)-len(fields)+i], x)
			}
		}
	}
	return nil
}

// CheckNew rejects a ? outside the day fields. Parse accepts it, because stored schedules may have one.
func CheckNew(expression string) error {
	fields := strings.Fields(expression)
	for i, field := range fields {
		if fromEnd := len(fields) - i; strings.Contains(field, "?") && fromEnd != 1 && fromEnd != 3 {
			return errors.New("? is allowed only as the day of month or the day of week")
		}
	}
	return nil
}

// fieldError names the field that the library rejected.
func fieldError(fields []string, err error) error {
	if fields[0][0] == '@' {
		return errors.New("want @yearly, @annually, @monthly, @weekly, @daily, @midnight, @hourly or @every DURATION")
	}
	ranges := [...]string{"0-59", "0-59", "0-23", "1-31", "1-12 or jan-dec", "0-7 or sun-sat"}
	for i, field := range fields {
		at, alone := len(fieldNames)-len(fields)+i, strings.Fields("* * * * * *")
		alone[at] = field
		if _, bad := parser.Parse(strings.Join(alone, " ")); bad != nil {
			return fmt.Errorf("%s %q: want values in %s, ascending ranges and steps above 0", fieldNames[at], field, ranges[at])
		}
	}
	return err
}

// sundayAsZero rewrites the days of the week that name Sunday as 7, or end a range with it, which the library rejects.
func sundayAsZero(field string) string {
	days := map[string]int{"mon": 1, "tue": 2, "wed": 3, "thu": 4, "fri": 5, "sat": 6}
	var out []string
	for x := range strings.SplitSeq(field, ",") {
		span, by, stepped := strings.Cut(x, "/")
		low, high, isRange := strings.Cut(span, "-")
		from, err := strconv.Atoi(low)
		if err != nil {
			from = days[low]
		}
		step := 1
		if stepped {
			step, _ = strconv.Atoi(by)
		}
		toSunday := high == "7" || high == "sun" && from > 0 || !isRange && from == 7
		if !toSunday || step == 0 || from > 7 || from == 0 && err != nil && low != "sun" {
			out = append(out, x)
			continue
		}
		for day := from; day <= 7; day += step {
			out = append(out, strconv.Itoa(day%7))
		}
	}
	return strings.Join(out, ",")
}
