package driver

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOverlongLineIsDropped(t *testing.T) {
	var got []string
	l := jsonLines{line: func(b []byte) { got = append(got, string(b)) }}
	_, _ = l.Write([]byte(strings.Repeat("1", maxStreamLine+1000)))
	held := len(l.buf)
	if _, _ = l.Write([]byte("\n\"open\n{}\n")); held > maxStreamLine || len(got) != 2 || got[1] != "{}" {
		t.Errorf("held %d bytes, and delivered %.20q", held, got)
	}
}

// A shortened line is valid JSON with both ends of each string.
func FuzzLongStrings(f *testing.F) {
	f.Add("a")
	f.Add("\x01\"\\é€😀\n")
	f.Fuzz(func(t *testing.T, unit string) {
		unit = strings.ToValidUTF8(unit, "?") + "."
		text := strings.Repeat(unit, 300_000/len(unit)+1)
		line, _ := json.Marshal([]string{text, "next"})
		var got []string
		l := jsonLines{line: func(b []byte) {
			if err := json.Unmarshal(b, &got); err != nil || len(b) > stringHead+2*stringTail+100 {
				t.Fatalf("%d bytes: %v", len(b), err)
			}
		}}
		_, _ = l.Write(append(line, '\n'))
		if len(got) != 2 || got[1] != "next" || !strings.HasPrefix(got[0], text[:1000]) || !strings.HasSuffix(got[0], text[len(text)-MaxMessage:]) {
			t.Errorf("got %.40q", got)
		}
	})
}
