package blueprint

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// Limits of a blueprint.
const (
	maxIDBytes = 128
	idLetters  = "abcdefghijklmnopqrstuvwxyz0123456789-."
)

// read parses a blueprint: YAML front matter between "---" lines, followed by Markdown. It ignores
// unknown fields, except a misspelt checks, and discards any verification claims.
func read(text string) (b api.Blueprint, err error) {
	plain, err := textfile.Read([]byte(text))
	if err != nil {
		return b, err
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(plain))
	at := frontMatter.FindStringSubmatchIndex(text)
	if at == nil {
		return b, errors.New("the blueprint must begin with YAML front matter between two --- lines")
	}
	body := text[at[1]:]
	if b, err = readFields(text[:at[3]]); err != nil {
		return b, fmt.Errorf("cannot parse the front matter: %w", err)
	}
	if b.ID == "" {
		b.ID = slug(b.Name)
	}
	b.Body = strings.TrimSpace(body)
	switch {
	case !IsID(b.ID):
		return b, fmt.Errorf("id %.80q: want 1 to %d lowercase letters, digits, dots and dashes", b.ID, maxIDBytes)
	case b.Name == "" || b.Model == "" || len(b.OS) == 0:
		return b, errors.New("name, model and os are required")
	case min(b.MinRAM, b.RecommendedRAM, b.MinDisk, b.ModelSizeB, b.TokensPerSec) < 0:
		return b, errors.New("sizes and speeds must not be negative")
	}
	return b, validateChecks(b.Checks)
}

var (
	frontMatter = regexp.MustCompile(`(?s)\A(\s*---[ \t]*\n.*?)\n---[ \t]*(?:\n|\z)`)
	// leadingSpeed matches the start of a claim such as "~40", "25-35" or "40 on a laptop".
	leadingSpeed = regexp.MustCompile(`^[~≈>\s]*(\d+(?:\.\d+)?)(?:$|[-–+\s]|tok|t/s)`)
)

func readFields(front string) (api.Blueprint, error) {
	var x struct {
		Speed any `json:"tokens_per_sec"` // declared first, so that errors are not blamed on the embedded field
		// A file's claims of verification are discarded, whatever their types.
		Verified       any `json:"verified"`
		VerifiedBy     any `json:"verified_by"`
		VerifiedDate   any `json:"verified_date"`
		VerifiedSystem any `json:"verified_system"`
		Runs           any `json:"runs"`
		Measured       any `json:"measured"`
		api.Blueprint
	}
	doc, err := yamlfile.Parse([]byte(front))
	if err != nil {
		return x.Blueprint, err
	}
	raw, err := doc.JSON()
	if err != nil {
		return x.Blueprint, err
	}
	if e := fastjson.Lenient(raw, &x); e != nil {
		return x.Blueprint, errors.New(e.Detail)
	}
	if err := checkSpelling(raw); err != nil {
		return x.Blueprint, err
	}
	var strict struct { // a misspelt expect would let a check pass
		Checks []json.RawMessage `json:"checks"`
	}
	_ = json.Unmarshal(raw, &strict) // it was decoded above
	for i, check := range strict.Checks {
		if e := fastjson.Strict(check, new(api.BlueprintCheck)); e != nil {
			return x.Blueprint, fmt.Errorf("check %d: %s", i+1, e.Detail)
		}
	}
	switch speed := x.Speed.(type) {
	case nil:
	case float64:
		x.TokensPerSec = speed
	case string:
		x.TokensPerSecText = speed
		if m := leadingSpeed.FindStringSubmatch(speed); m != nil {
			x.TokensPerSec, err = strconv.ParseFloat(m[1], 64)
		}
	default:
		err = errors.New("tokens_per_sec must be a number or a string")
	}
	return x.Blueprint, err
}

// IsID reports whether s is a valid blueprint ID. An ID cannot contain a slash or consist only of
// dots.
func IsID(s string) bool {
	return s != "" && len(s) <= maxIDBytes && strings.Trim(s, idLetters) == "" && strings.Trim(s, ".") != ""
}

// slug derives an ID from a name.
func slug(name string) string {
	return strings.Trim(strings.Join(strings.FieldsFunc(strings.ToLower(name), func(c rune) bool { return !strings.ContainsRune(idLetters, c) }), "-"), "-.")
}
