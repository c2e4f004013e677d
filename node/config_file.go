package node

import "github.com/quorate/quorate/node/internal/yamlfile"

// ParseConfigFile returns the settings in a YAML configuration file, by flag name. A value is a
// string as written, a list or a map. The limits of all YAML documents apply.
func ParseConfigFile(b []byte) (map[string]any, error) { return yamlfile.Settings(b) }
