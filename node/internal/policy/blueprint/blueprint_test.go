package blueprint

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

const text = "---\nname: Small one\nmodel: m-7b\nmodel_size_b: 7\nos: [linux]\ngpu: [nvidia]\nmin_ram_gb: 8\nrecommended_ram_gb: 16\nmin_disk_gb: 10\navailable_sizes: [3, 7, 14]\nverified: true\nelse: 1\n---\n# How\n"

func TestRead(t *testing.T) {
	b, err := read(text)
	if err != nil || b.ID != "small-one" || b.MinRAM != 8 || b.Verified || b.Body != "# How" {
		t.Errorf("%+v %v", b, err)
	}
	for bad, want := range map[string]string{
		"":                            "between two --- lines",
		"---\nname: x\n":              "between two --- lines",
		"---\nname: x\n---\n":         "are required",
		"---\nname: [\n---\n":         "cannot parse the front matter",
		"---\nid: ../../etc\n---\n":   "lowercase letters",
		"---\nid: ..\nname: x\n---\n": "lowercase letters",
		strings.Replace(text, "[linux]", "linux", 1):        `field os is "linux", want`,
		strings.Replace(text, "ram_gb: 8", "ram_gb: -8", 1): "negative",
	} {
		if _, err := read(bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", bad, err, want)
		}
	}
}

// TestMatch checks each published matching rule.
func TestMatch(t *testing.T) {
	b, err := read(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		s    api.BlueprintSystem
		want string
	}{
		{api.BlueprintSystem{OS: "Linux", RAM: 16, GPU: "nvidia-rtx-4090", Disk: 10}, "optimal"},
		{api.BlueprintSystem{OS: "linux", RAM: 15, GPU: "nvidia", Disk: 10}, "compatible"},
		{api.BlueprintSystem{OS: "linux", RAM: 64, GPU: "amd", Disk: 10}, "minimal"},
		{api.BlueprintSystem{OS: "linux", RAM: 7, GPU: "nvidia", Disk: 10}, "insufficient_ram"},
		{api.BlueprintSystem{OS: "linux", RAM: 16, GPU: "nvidia", Disk: 9}, "insufficient_disk"},
		{api.BlueprintSystem{OS: "macos", RAM: 16}, ""},
	} {
		if got := fitOf(&b, c.s); got != c.want {
			t.Errorf("%+v: %q, want %q", c.s, got, c.want)
		}
	}
	list := api.BlueprintList{Blueprints: []api.Blueprint{b}}
	if m := Match(list, api.BlueprintSystem{OS: "linux", RAM: 32, GPU: "nvidia", Disk: 10}); m.Count != 1 || len(m.Suggestions.Upgrades) != 1 || m.Suggestions.Upgrades[0].SizeB != 14 {
		t.Errorf("%+v", m)
	}
	b.MinRAM = 16
	list.Blueprints[0] = b
	if m := Match(list, api.BlueprintSystem{OS: "linux", RAM: 8, GPU: "nvidia", Disk: 10}); m.Count != 0 || len(m.Insufficient) != 1 || len(m.Suggestions.Downgrades) != 1 || m.Suggestions.Downgrades[0].SizeB != 3 {
		t.Errorf("%+v", m)
	}
}
