package board

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api/backlog"
)

func TestReport(t *testing.T) {
	until := time.Date(2030, 1, 2, 3, 4, 0, 0, time.Local)
	var b strings.Builder
	Report(&b, []backlog.Item{
		{TaskID: "t1", Title: "Fails", Status: backlog.Failed, Detail: "tests fail\nFAIL cart", Branch: "crew-task/t1", Cost: backlog.Cost{USD: 0.5, Unpriced: 1}},
		{TaskID: "t2", Title: "Waits", Status: backlog.Waiting, Detail: "usage limit", Until: until},
		{TaskID: "t3", Title: "Asks", Status: backlog.NeedsYou, Detail: "Which currency?", Cost: backlog.Cost{Unpriced: 1}},
		{TaskID: "t4", Title: "Lands", Status: backlog.Merged, Branch: "main", Commit: "0123456789abcdef", Cost: backlog.Cost{USD: 1}},
	})
	want := `Merged (1)
  t4  $1.00  Lands
      0123456789 on main

Needs you (1)
  t3  unknown  Asks
      | Which currency?
      reply: quorate crew reply t3 "TEXT"
      close: quorate crew close t3

Waiting (1)
  t2  $0.00  Waits
      until Wed 2 Jan 03:04 ` + until.Format("MST") + `: usage limit

Failed (1)
  t1  $0.50 + unknown  Fails
      | tests fail
      | FAIL cart
      branch: crew-task/t1
      retry: quorate task retry t1
      close: quorate crew close t1

4 tasks: 1 merged, 1 needs you, 1 waiting, 1 failed. Total cost: $1.50 + unknown (2 turns without a price).
`
	if b.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &b, want)
	}
}

func TestAgentTextIsEscapedAndLimited(t *testing.T) {
	for _, s := range []string{"\x1b[8mhidden\x1b[0m", "a\x1b[2J\r\u009b\u202e\a\nMerged (9)", strings.Repeat(strings.Repeat("x", 2000)+"\n", 100)} {
		for _, status := range liveOrder {
			items := []backlog.Item{{TaskID: "t", Status: status, Title: s, Detail: s, Agent: s, Branch: s, Commit: s}}
			var b strings.Builder
			Report(&b, items)
			out := b.String() + Line(items[0]) + "\n" + strings.Join(Screen(items, 24), "\n")
			if strings.ContainsAny(out, "\x1b\r\u009b\u202e\a") || strings.Contains(out, "\nMerged (9)") || len(out) > 2*maxDetailLines*maxLineRunes {
				t.Errorf("%s: %d bytes: %.300q", status, len(out), out)
			}
		}
	}
}

func TestScreenShowsActiveTasksFirst(t *testing.T) {
	items := make([]backlog.Item, 30)
	for i := range items {
		items[i].Status = backlog.Queued
	}
	items[29] = backlog.Item{Status: backlog.Working, Agent: "claude-1", Detail: "Edit cart.js"}
	for rows := range 40 {
		lines := Screen(items, rows)
		text := strings.Join(lines, "\n")
		if len(lines) > rows || rows > 5 && (!strings.Contains(text, "claude-1 working: Edit cart.js") || strings.Contains(text, " more: ") != (rows < 34)) {
			t.Errorf("%d rows:\n%s", rows, text)
		}
	}
}

func TestChanged(t *testing.T) {
	parsed := func() time.Time { return time.Unix(1, 0).In(time.FixedZone("", 3600)) }
	before := []backlog.Item{{TaskID: "a", Until: parsed()}, {TaskID: "b"}}
	if got := Changed(before, []backlog.Item{{TaskID: "a", Until: parsed()}, {TaskID: "b", Detail: "x"}, {TaskID: "c"}}); len(got) != 2 || got[0].TaskID != "b" {
		t.Errorf("%+v", got)
	}
}
