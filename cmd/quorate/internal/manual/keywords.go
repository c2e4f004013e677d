package manual

import (
	_ "embed"
	"strings"
)

//go:embed keywords.txt
var keywordFile string

// keywords returns the terms of each phrase in keywords.txt, by page or page/anchor.
func keywords() map[string][][]string {
	byTopic := map[string][][]string{}
	for line := range strings.Lines(keywordFile) {
		if strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#") {
			continue
		}
		topic, phrases, _ := strings.Cut(line, ":")
		for phrase := range strings.SplitSeq(phrases, ",") {
			byTopic[topic] = append(byTopic[topic], terms(phrase))
		}
	}
	return byTopic
}
