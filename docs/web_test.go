package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The examples have tests of their own, so a block that they contain is tested too.
func TestWebGuideShowsTheExamples(t *testing.T) {
	read := func(name string) string {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	page := read("develop/web.md")
	for language, source := range map[string]string{
		"python": read("examples/web/app.py") + read("examples/python/recipes.py"),
		"ts":     read("examples/web/server.ts"),
	} {
		blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(page, -1)
		if len(blocks) == 0 {
			t.Errorf("the guide has no %s block", language)
		}
		for _, block := range blocks {
			if !strings.Contains(source, block[1]) {
				t.Errorf("no example has this block of the guide:\n%s", block[1])
			}
		}
	}
}
