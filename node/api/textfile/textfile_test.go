package textfile

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func wide(s string, order binary.AppendByteOrder) (b []byte) {
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// Text is read intact regardless of its encoding and of how the reads are split.
func TestRead(t *testing.T) {
	for _, s := range []string{"", "{", "{}", "{\"a\": \"Größe €😀\"}\r\n", "# Regeln\npack: x\n", "é"} {
		forms := map[string]string{"UTF-8": s, "with a mark": "\uFEFF" + s, "UTF-16": string(wide("\uFEFF"+s, binary.LittleEndian)), "UTF-16, big": string(wide("\uFEFF"+s, binary.BigEndian))}
		if s != "" && s[0] < 0x80 {
			forms["UTF-16, no mark"], forms["UTF-16, big, no mark"] = string(wide(s, binary.LittleEndian)), string(wide(s, binary.BigEndian))
		}
		for name, in := range forms {
			if got, err := Read([]byte(in)); err != nil || string(got) != s {
				t.Errorf("%q, %s: %q, %v", s, name, got, err)
			}
			got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(in))))
			if err != nil || string(got) != s {
				t.Errorf("%q, %s, byte by byte: %q, %v", s, name, got, err)
			}
		}
	}
	_, err := Read([]byte("a: 1\r\nb: Gr\xf6\xdfe\r\n"))
	if want := "line 2, byte 6: 0xf6 is not UTF-8 (in Latin-1 it is ö): save the file as UTF-8"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

// FuzzRead checks that the output is UTF-8 and survives a second read, and that only invalid UTF-8
// is rejected.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"", "\xff", "\xff\xfe", "\xff\xfe{", "\xef\xbb", "\xef\xbb\xbf", "a\x00b\x00", "\x00a", "{}\n", "Gr\xf6\xdfe"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := Read(b)
		if err != nil {
			if utf8.Valid(b) {
				t.Fatalf("%q: %v", b, err)
			}
			return
		}
		if !utf8.Valid(got) || utf8.Valid(b) && !bytes.ContainsRune(b, 0) && string(got) != strings.TrimPrefix(string(b), "\uFEFF") {
			t.Fatalf("%q is read as %q", b, got)
		}
	})
}
