package node

import "github.com/quorate/quorate/node/internal/yamlfile"

// ParseConfigFile returns the settings in a YAML configuration file, keyed by flag name. Each value is an
// unconverted string, a list or a map. The file has the same limits as other YAML documents in Quorate.
func ParseConfigFile(b []byte) (map[string]any, error) { return yamlfile.Settings(b) }
