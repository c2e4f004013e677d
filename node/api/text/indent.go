package text

// TooDeepToIndent reports whether JSON is nested too deeply to indent: the output grows with the square of the depth.
func TooDeepToIndent(b []byte) bool {
	const maxDepth = 128
	depth, quoted := 0, false
	for i := 0; i < len(b) && depth <= maxDepth; i++ {
		switch c := b[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && (c == '[' || c == '{'):
			depth++
		case !quoted && (c == ']' || c == '}'):
			depth--
		}
	}
	return depth > maxDepth
}
