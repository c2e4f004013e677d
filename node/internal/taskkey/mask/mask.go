package mask

import "bytes"

// Overwrite replaces each occurrence of a non-empty secret in b with asterisks, except for its first shown bytes. It
// returns the length of the longest end of b that may be the start of another occurrence.
func Overwrite(b, secret []byte, shown int) (partial int) {
	for rest := b; ; {
		i := bytes.Index(rest, secret)
		if i < 0 {
			break
		}
		Fill(rest[i+shown : i+len(secret)])
		rest = rest[i+len(secret):]
	}
	for n := min(len(secret)-1, len(b)); n > 0; n-- {
		if b[len(b)-n] == secret[0] && bytes.HasPrefix(secret, b[len(b)-n:]) {
			return n
		}
	}
	return 0
}

// Fill replaces b with asterisks. It keeps zero bytes, so that UTF-16 stays valid.
func Fill(b []byte) {
	for i, c := range b {
		if c != 0 {
			b[i] = '*'
		}
	}
}
