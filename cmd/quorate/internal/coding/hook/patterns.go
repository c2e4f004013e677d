package hook

import (
	"fmt"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// packPatterns returns the command patterns in the text of a rule pack that a node has accepted.
func packPatterns(text string) ([]cmdpattern.Pattern, error) {
	if !strings.Contains(text, "commands") {
		return nil, nil
	}
	var pack struct {
		Native   any                  `yaml:"pack"`
		Commands []cmdpattern.Pattern `yaml:"commands"`
	}
	if err := yaml.NewDecoder(strings.NewReader(text)).Decode(&pack); err != nil {
		return nil, fmt.Errorf("cannot read the command patterns of a rule pack: %w", err)
	}
	if pack.Native == nil { // the other formats have no patterns
		return nil, nil
	}
	return pack.Commands, nil
}
