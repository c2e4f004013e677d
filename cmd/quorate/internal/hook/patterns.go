package hook

import (
	"fmt"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// packPatterns returns the command patterns in the texts of rule packs that a node has accepted.
func packPatterns(texts ...string) (list []cmdpattern.Pattern, err error) {
	for _, text := range texts {
		var pack struct {
			Native   any                  `yaml:"pack"`
			Commands []cmdpattern.Pattern `yaml:"commands"`
		}
		if !strings.Contains(text, "commands") {
			continue
		}
		if err := yaml.NewDecoder(strings.NewReader(text)).Decode(&pack); err != nil {
			return nil, fmt.Errorf("cannot read the command patterns of a rule pack: %w", err)
		}
		if pack.Native != nil { // the other formats have no patterns
			list = append(list, pack.Commands...)
		}
	}
	return list, nil
}
