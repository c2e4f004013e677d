package pitfall

import (
	"fmt"
	"strings"
	"testing"
)

// sentence is long enough that one different word leaves two texts similar.
const sentence = "the deployment of the staging web site stopped because a tool that it calls reported %s and then gave up"

func TestDifferentCodesAreDifferentPitfalls(t *testing.T) {
	for _, pair := range []string{
		"error TS2307|error TS2345", "error[E0382]|error[E0499]", "error ts2307|error ts2345", "ts(2307)|ts(2345)", "401|429", "(502)|(503)",
		"HTTP 301|HTTP 302", "ORA-00942|ORA-01017", "ERROR 1045|ERROR 2002", "SQLSTATE 42P01|SQLSTATE 23505", "exit status 1|exit status 137",
		"[Errno 2]|[Errno 13]", "0x80070005|0x80070002", "ENOENT|EACCES", "SIGKILL|SIGSEGV", "CVE-2024-3094|CVE-2024-6387",
		"ERR_REQUIRE_ESM|ERR_REQUIRE_CJS", `{"code":11000}|{"code":11001}`, "SC2086|nothing", "code -32601|code -32602",
	} {
		a, b, _ := strings.Cut(pair, "|")
		for _, form := range []string{"%s", sentence} {
			x, y := fmt.Sprintf(form, a), fmt.Sprintf(form, b)
			if alike(signatureOf(x), signatureOf(y)) || idOf("f", "tool", x) == idOf("f", "tool", y) {
				t.Errorf("%q and %q are merged", x, y)
			}
		}
	}
}

func TestVaryingNumbersAreNotCodes(t *testing.T) {
	for _, pair := range []string{
		"TS2307 in a.ts:412:7|TS2307 in a.ts:518:7", "line 401|line 429", "after 450 ms|after 512 ms", "pid 48213|pid 51877", "0xc000123456|0xc000654321",
		"error: 10.0.0.7:49152|error: 10.0.0.7:51000", "error: 2026-01-05|error: 2026-01-06", "ERROR TS2307|error ts2307", "HTTP 429|429.",
	} {
		a, b, _ := strings.Cut(pair, "|")
		if x, y := signatureOf(fmt.Sprintf(sentence, a)), signatureOf(fmt.Sprintf(sentence, b)); !alike(x, y) {
			t.Errorf("%q with the codes %q and %q with the codes %q are not merged", a, x.codes, b, y.codes)
		}
	}
}

func TestSearchFindsCodes(t *testing.T) {
	report := searchTerms(taskWords, "error[E0382]: borrow of moved value; see also TS2307 and 0x80070005")
	for query, want := range map[string]int{"E0382": 1, "e0382": 1, "ts2307": 1, "0x80070005": 1, "E0499": 0} {
		if got := searchTerms(taskWords, query).shared(report); got != want {
			t.Errorf("%s matches %d words, want %d", query, got, want)
		}
	}
}
