package coding

import (
	"bytes"
	"encoding/json"
)

// ResolveToolPaths applies resolve to the paths of an MCP request that reserves or releases files in the caller's
// own working tree. It returns any other request unchanged.
func ResolveToolPaths(request []byte, resolve func(string) string) []byte {
	var call struct {
		Method string
		Params struct {
			Name      string
			Arguments struct {
				Tree  string
				Paths json.RawMessage
			}
		}
	}
	var paths []string
	p := &call.Params
	if json.Unmarshal(request, &call) != nil || call.Method != "tools/call" || p.Name != "reserve_files" && p.Name != "release_files" ||
		p.Arguments.Tree != "" || json.Unmarshal(p.Arguments.Paths, &paths) != nil {
		return request
	}
	for i := range paths {
		paths[i] = resolve(paths[i])
	}
	return bytes.Replace(request, p.Arguments.Paths, []byte(quote(paths)), 1)
}
