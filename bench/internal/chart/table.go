package main

import (
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/text/language"
	"golang.org/x/text/message"
)

func markdownTable(rows []row) string {
	var b strings.Builder
	b.WriteString("| Measurement | Quorate | Peer | Peer's result | Advantage |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %.2f× |\n", r.measurement, r.quorate, r.peerName, r.peer, r.advantage.median)
	}
	return b.String()
}

func (s spread) String() string {
	number := "%.0f"
	if s.median < 100 {
		number = "%.1f"
	}
	p := message.NewPrinter(language.English) // separates thousands
	if s.min == s.max {
		return p.Sprintf(number, s.median)
	}
	return p.Sprintf(number+" ["+number+"–"+number+"]", s.median, s.min, s.max)
}

var tableLines = regexp.MustCompile(`(?m)(^\|.*\n?)+`)

func replaceFirstTable(page, table string) (updated string, found bool) {
	at := tableLines.FindStringIndex(page)
	if at == nil {
		return page, false
	}
	return page[:at[0]] + table + page[at[1]:], true
}
