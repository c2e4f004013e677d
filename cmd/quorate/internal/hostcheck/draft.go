package hostcheck

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
)

// Draft selects the model of a new blueprint. Only Server is required.
type Draft struct {
	Server, Model, ID string
	KeyEnv            string // name of the environment variable with the API key
}

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	blueprintID  = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,127}$`)
	notInID      = regexp.MustCompile(`[^a-z0-9.]+`)
)

// Validate checks the fields without contacting the server.
func (d *Draft) Validate() error {
	u, err := url.Parse(d.Server)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	switch {
	case !isHTTP || u.Host == "":
		return errors.New("--server must be a URL such as http://127.0.0.1:8000/v1")
	case u.User != nil || strings.ContainsAny(d.Server, "?#"):
		return errors.New("--server must have no password or query, because the blueprint contains it; use --key-env")
	case d.ID != "" && !blueprintID.MatchString(d.ID):
		return fmt.Errorf("--id %.80q: want up to 128 lowercase letters, digits, dots and dashes", d.ID)
	case d.KeyEnv == "":
	case !variableName.MatchString(d.KeyEnv) || os.Getenv(d.KeyEnv) == "":
		return errors.New("--key-env must be the name of an environment variable that is set")
	case strings.HasPrefix(d.KeyEnv, "QUORATE_"):
		return errors.New("checks do not inherit QUORATE_ variables; give --key-env another one")
	}
	return nil
}

// Markdown returns a blueprint of the server's model on a host. It omits the values that neither reports.
func (d *Draft) Markdown(ctx context.Context, host api.BlueprintSystem) ([]byte, error) {
	m, err := d.findModel(ctx)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBufferString("---\n") // writes to it cannot fail
	field := func(name string, value any) {
		if !reflect.ValueOf(value).IsZero() {
			text, _ := json.Marshal(value) // strings and finite numbers
			_ = display.Say(out, "%s: %s\n", name, display.JSON(text))
		}
	}
	id := notInID.ReplaceAllString(strings.ToLower(fmt.Sprintf("%.100s-%s", m.ID, host.OS)), "-")
	size := math.Ceil(m.Bytes / (1 << 30))
	field("id", cmp.Or(d.ID, strings.Trim(id, "-.")))
	field("name", m.ID+" on "+host.OS)
	field("model", m.ID)
	field("model_family", m.Details.Family)
	field("model_size_b", billions(m.Details.Parameters))
	field("quantization", m.Details.Quantization)
	field("context_length", m.Context)
	field("os", []string{host.OS})
	if host.GPU != "" {
		field("gpu", []string{host.GPU})
	}
	field("min_ram_gb", min(size, cmp.Or(math.Floor(host.RAM), size))) // a GPU may hold the rest
	field("recommended_ram_gb", math.Floor(host.RAM))
	field("min_disk_gb", size)
	_ = display.Say(out, draftChecks, d.curl(m.ID, "What is 6 times 7? Reply with only the number."), d.curl(m.ID, "Count from 1 to 50."))
	_ = display.Say(out, "---\nServe the model at %s. The checks need curl and awk. The speed includes the time to the first token.\n", d.apiBase())
	return out.Bytes(), nil
}

// draftChecks takes two curl commands. The first check also loads the model. It searches only the reply's content,
// because an ID or a timestamp may contain 42.
const draftChecks = `checks:
  - name: model answers
    timeout_seconds: 300
    run: |-
      %s |
      grep -E '"content": *"([^"\\]|\\.)*42'
  - name: speed
    metric: tokens_per_sec
    timeout_seconds: 300
    run: |-
      %s -w '\n%%{time_total}\n' |
      LC_ALL=C awk '{ seconds = $0 } sub(/.*"completion_tokens": */, "") { tokens = $0 + 0 } END { printf "%%.1f\n", tokens / seconds }'
`

// curl returns a shell command that sends a prompt to the model.
func (d *Draft) curl(model, prompt string) string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	body, _ := json.Marshal(map[string]any{"model": model, "messages": []map[string]string{{"role": "user", "content": prompt}}}) // only strings
	command := fmt.Sprintf("curl -fsSg %s -H 'Content-Type: application/json' -d %s", quote(d.apiBase()+"/chat/completions"), quote(string(body)))
	if d.KeyEnv == "" {
		return command
	}
	return fmt.Sprintf(`printf 'Authorization: Bearer %%s\n' "$%s" | %s -H @-`, d.KeyEnv, command) // keeps the key out of the process list
}

var parameterCount = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?)([MBT])$`)

// billions converts a number of parameters such as 494M. It returns 0 for any other text.
func billions(count string) float64 {
	m := parameterCount.FindStringSubmatch(count)
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseFloat(m[1]+map[string]string{"M": "e-3", "T": "e3"}[m[2]], 64) // the pattern matched
	return n
}
