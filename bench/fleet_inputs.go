package bench

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/docs"
)

// Values of [FleetConfig.Content].
const (
	ContentText  = "text"  // prose and code: Quorate's manual and Go source
	ContentWords = "words" // random words, which compress poorly
)

// sourceCode is the code in [ContentText] inputs.
//
//go:embed actions.go calls.go embedded.go group.go idle.go lifecycle.go meter.go plot.go propose.go raftstore.go skew.go submit.go submits.go suite.go
var sourceCode embed.FS

// corpora returns, for each kind of content, the text that inputs are cut from. The text is ASCII and
// already escaped for a JSON string. Each escape sequence has two bytes, and the second is not a backslash.
var corpora = map[string]func() []byte{ContentText: sync.OnceValue(proseAndCode), ContentWords: sync.OnceValue(randomWords)}

func checkContent(content string) error {
	if corpora[content] == nil {
		return fmt.Errorf("bench: content %q: want %s or %s", content, ContentText, ContentWords)
	}
	return nil
}

// proseAndCode alternates between passages of the manual and of source code, as a prompt does.
func proseAndCode() []byte {
	const passage = 2 << 10
	prose, code := concatFiles(docs.Pages, guidePages()), concatFiles(sourceCode, filesOf(sourceCode, "*"))
	var text []byte
	for at := 0; at+passage <= min(len(prose), len(code)); at += passage {
		for _, c := range slices.Concat(prose[at:at+passage], code[at:at+passage]) {
			switch {
			case c == '\n':
				text = append(text, `\n`...)
			case c == '\t':
				text = append(text, `\t`...)
			case c == '"':
				text = append(text, `\"`...)
			case c >= ' ' && c <= '~' && c != '\\':
				text = append(text, c)
			}
		}
	}
	return text
}

// guidePages returns the manual's pages without the reference, whose tables are not prose. They are sorted by name, so
// that the inputs do not depend on the manual's folders.
func guidePages() []string {
	pages := slices.Concat(filesOf(docs.Pages, "*.md"), filesOf(docs.Pages, "*/*.md"))
	pages = slices.DeleteFunc(pages, func(page string) bool { return path.Dir(page) == "reference" })
	slices.SortFunc(pages, func(a, b string) int { return cmp.Compare(path.Base(a), path.Base(b)) })
	return pages
}

func filesOf(files embed.FS, pattern string) []string {
	names, _ := fs.Glob(files, pattern) // the patterns are constants
	return names
}

func concatFiles(files embed.FS, names []string) (all []byte) {
	for _, name := range names {
		b, _ := files.ReadFile(name) // reading embedded files cannot fail
		all = append(all, b...)
	}
	return all
}

// randomWords returns 1 MiB of words, drawn uniformly from a vocabulary of 4,000.
func randomWords() (text []byte) {
	r := rand.New(rand.NewPCG(1, 1))
	for len(text) < 1<<20 {
		text = append(strconv.AppendInt(text, 7919*r.Int64N(4000), 36), ' ')
	}
	return text
}

// fleetInput is like encodeInput, but fills the input with an excerpt of corpus that depends on seq.
func fleetInput(corpus []byte, seq int64, due time.Duration, size int) []byte {
	b := make([]byte, 0, max(size, minPayload))
	b = strconv.AppendInt(append(b, inputSeq...), seq, 10)
	b = strconv.AppendInt(append(b, inputDue...), int64(due), 10)
	b = append(b, inputFill...)
	if n := size - len(b) - len(inputEnd); n > 0 {
		at := 1 + int(uint64(seq)*2654435761%uint64(len(corpus)-n-1))
		if corpus[at-1] == '\\' { // do not start inside an escape sequence
			at++
		}
		b = append(b, corpus[at:at+n]...)
		if last := &b[len(b)-1]; *last == '\\' {
			*last = ' '
		}
	}
	return append(b, inputEnd...)
}

// fleetResult returns a task's result: its input without the excerpt. decodeInput accepts both.
func fleetResult(input []byte) []byte {
	head, _, _ := bytes.Cut(input, []byte(inputFill))
	return slices.Concat(head, []byte(inputFill+inputEnd))
}
