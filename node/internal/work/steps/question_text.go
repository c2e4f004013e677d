package steps

// A handler builds a question's text again in every replay. Only the current time and the credentials of a link may vary.
// Any other difference may be an amount, an order or a commit, and the saved answer must not apply to it.

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const signatureParameters = `sig|hmac|(?:x-amz-|x-goog-)?signature`

var (
	signedLink = regexp.MustCompile(`(?i)\bhttps?://\S+[?&;](?:` + signatureParameters + `)=[\w%+/=~.-]{8}\S*`)
	// signingParameter matches a link's signature, signer or validity, up to the punctuation of the surrounding sentence.
	signingParameter = regexp.MustCompile(`(?i)([?&;](?:` + signatureParameters + `|policy|exp|expires|se|st|ske|skt|awsaccesskeyid|key-pair-id|` +
		`x-(?:amz|goog)-(?:date|expires|credential|security-token))=)[\w%+/=~.:-]*[\w%+/=~-]`)
	// accessToken matches a long opaque value where a link carries its credential. Elsewhere, such a value is an ID.
	accessToken = regexp.MustCompile(`(\bhttps?://\S+?(?:[?&](?:\w+_)?token=|[?&]code=|/(?:approve|reject|confirm)/))([\w-]{16,})`)
	// timestamp matches a time of day with seconds and an optional date, or a Unix time in seconds or a smaller unit.
	timestamp = regexp.MustCompile(`\b(?:(?:\d{4}-\d\d-\d\d[T ])?\d\d?:\d\d:\d\d|1\d{9}(?:\d{3}){0,3}\b)(?:\.\d+)?`)
)

// sameQuestion reports whether the text old, of the time asked, and the text current are one question. If other code has
// asked old, the wording may differ too; see sameWording.
func sameQuestion(old, current string, asked time.Time, otherCode bool) bool {
	old = withoutSignatures(old)
	current = withoutSignatures(current)
	sameTime := func(a, b string) bool { return a == b || showsTime(a, asked) }
	if !slices.EqualFunc(timestamp.FindAllString(old, -1), timestamp.FindAllString(current, -1), sameTime) {
		return false
	}
	const anyTime = "00:00:00"
	old = timestamp.ReplaceAllString(old, anyTime)
	current = timestamp.ReplaceAllString(current, anyTime)
	return old == current || otherCode && sameWording(old, current)
}

// withoutSignatures removes the values that sign a link.
func withoutSignatures(text string) string {
	return signedLink.ReplaceAllStringFunc(text, func(url string) string { return signingParameter.ReplaceAllString(url, "$1") })
}

// withoutAccessTokens removes the access tokens of links. Unlike a signature, a token may also identify its subject.
func withoutAccessTokens(text string) string {
	return accessToken.ReplaceAllStringFunc(text, func(url string) string {
		m := accessToken.FindStringSubmatch(url)
		if readableID.MatchString(m[2]) || strings.HasSuffix(m[1], "/") && objectID.MatchString(m[2]) {
			return url
		}
		return m[1]
	})
}

// readableID matches values that are not random: a hexadecimal address, or words followed by numbers.
var readableID = regexp.MustCompile(`^(?:0x[[:xdigit:]]+|(?:[a-z_-]*|[A-Z_-]*)[\d_-]*)$`)

// objectID matches the usual random IDs of records, which in a path probably name the subject: a UUID, a ULID, a
// MongoDB ID or a commit.
var objectID = regexp.MustCompile(`^(?:[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|[0-9A-Z]{26}|[0-9a-f]{24}|[0-9a-f]{40})$`)

// showsTime reports whether a timestamp is within a few seconds of t, in any time zone.
func showsTime(stamp string, t time.Time) bool {
	const tolerance, zoneStep, maxZone = 5 * time.Second, 30 * time.Minute, 14 * time.Hour
	if !strings.Contains(stamp, ":") {
		seconds, _ := strconv.ParseInt(stamp[:10], 10, 64)
		return time.Unix(seconds, 0).Sub(t).Abs() < tolerance
	}
	if strings.HasSuffix(stamp, "0:00") { // more probably an appointment
		return false
	}
	if !strings.Contains(stamp, "-") {
		stamp = t.UTC().Format(time.DateOnly) + " " + stamp
	}
	shown, err := time.Parse(time.DateTime, strings.Replace(stamp, "T", " ", 1))
	offset := shown.Sub(t)
	return err == nil && offset.Abs() < 2*maxZone && (offset-offset.Round(zoneStep)).Abs() < tolerance
}
