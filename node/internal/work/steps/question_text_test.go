package steps

import (
	"testing"
	"time"
)

func expectSameQuestion(t *testing.T, withSameCode, withOtherCode bool, pairs [][2]string) {
	t.Helper()
	asked := time.Date(2030, 1, 1, 23, 10, 7, 0, time.UTC)
	for _, pair := range pairs {
		for otherCode, want := range map[bool]bool{false: withSameCode, true: withOtherCode} {
			if got := sameQuestion(pair[0], pair[1], asked, otherCode); got != want {
				t.Errorf("%q, other code %v: got %v, want %v", pair, otherCode, got, want)
			}
		}
	}
}

func TestQuestionMayVaryInTimeAndSignature(t *testing.T) {
	expectSameQuestion(t, true, true, [][2]string{
		{"See https://x.test/1.pdf?sig=ab12ab12&exp=5.", "See https://x.test/1.pdf?sig=c%2Fd0123&exp=9."},
		{"https://x.test/a?X-Amz-Date=20300101T231000Z&X-Amz-Signature=0f0f0f0f", "https://x.test/a?X-Amz-Date=20300102T001700Z&X-Amz-Signature=e1e1e1e1"},
		{"https://x.test/a?se=2030-01-02T01%3A00Z&sig=aaaaaaaa", "https://x.test/a?se=2030-01-02T02%3A07Z&sig=bbbbbbbb"},
		{"Ship? It is 23:10:07.", "Ship? It is 00:17:01."},
	})
}

func TestOtherCodeMayRewordAQuestion(t *testing.T) {
	expectSameQuestion(t, false, true, [][2]string{
		{"Aprove order 7?", "Approve order 7?"},
		{"Approve order 7?", "Aprove order 7?"},
		{"Shipp teh ordr to Ann?", "Ship the order to Ann?"},
		{"Did Ann recieve it?", "Did Ann receive it?"},
		{"Send a seperate invoce, or not?", "Send a separate invoice, or not?"},
		{"Ship order 7", "Do you want to ship  the order 7?"},
		{"OK to refund $5?", "Refund $5, please."},
		{"Publsh? It is 23:10:07.", "Publish? It is 00:17:01."},
	})
}

func TestAnswerReachesNoOtherQuestion(t *testing.T) {
	expectSameQuestion(t, false, false, [][2]string{
		{"Pay 5? https://x.test/?sig=aaaaaaaa", "Pay 6? https://x.test/?sig=bbbbbbbb"},
		{"https://x.test/1.pdf?sig=aaaaaaaa", "https://x.test/2.pdf?sig=bbbbbbbb"},
		{"https://x.test/?sig=aaaaaaaa&token=USDC", "https://x.test/?sig=bbbbbbbb&token=ETH"},
		{"https://x.test/?token=USDC", "https://x.test/?token=ETH"},
		{"https://x.test/kill?sig=TERM", "https://x.test/kill?sig=KILL"},
		{"Approve (request id 4711)?", "Approve (request id 4712)?"},
		{"Pay (worker ann)?", "Pay (worker bob)?"},
		{"Run payroll for 2030-01-01?", "Run payroll for 2030-01-02?"},
		{"Meet at 10:00:00?", "Meet at 11:00:00?"},
		{"Pay invoice 1000000000?", "Pay invoice 1000004020?"},
		{"Deploy 3f2a9c1d?", "Deploy 3f2a9cd1?"},
		{"Pay 1.50?", "Pay 150?"},
		{"Pay $5?", "Pay €5?"},
		{"Pay 5?", "Pay -5?"},
		{"Pay sixty?", "Pay sixteen?"},
		{"Pay Jon?", "Pay John?"},
		{"Pay Grant?", "Pay Gant?"},
		{"Pay marian?", "Pay marina?"},
		{"Philip gets it?", "Phillip gets it?"},
		{"Ann pays Bob?", "Bob pays Ann?"},
		{"Ship it?", "Skip it?"},
		{"Ship it?", "Do not ship it?"},
		{"Should we ship?", "Should we not ship?"},
		{"Ship now?", "Ship not?"},
		{"No, ship it", "No ship it"},
		{"Publish it?", "Unpublish it?"},
		{"Delete the contract?", "Delete the contact?"},
		{"Delete the account?", "Delete the accounts?"},
		{"Restart service?", "Restart serviceb?"},
		{"Choose plan a?", "Choose plan?"},
		{"Delete .", "Delete .."},
		{" ", "Ship?"},
	})
}

func TestAccessTokensAreNotIDs(t *testing.T) {
	const random = "3f2a9c1d5e7b4a60"
	for path, want := range map[string]bool{
		"o/7?token=" + random:         true,
		"approve?code=" + random:      true,
		"approve/" + random:           true,
		"commit/" + random:            false,
		"approve?order=" + random:     false,
		"swap?token=0x" + random:      false,
		"swap?token=USDC":             false,
		"review?token=order7.sig":     false,
		"approve/invoice-2030-000017": false,
	} {
		url := "https://x.test/" + path
		if got := withoutAccessTokens(url) != url; got != want {
			t.Errorf("%s: got a token %v, want %v", url, got, want)
		}
	}
}
