package execagent

// A result is trimmed, decoded and compacted, so it may not reproduce the command's output. The settlement then has an
// output patch, which the cluster stores with the result and from which quorate task output restores the exact bytes.
//
// The output is treated as a base, which is derived from the result, with bytes inserted. A patch is the Base64 of:
//
//	1 byte   the index in bases, plus deflatedBit if the insertions are compressed
//	4 bytes  the CRC-32 of the output, big-endian
//	rest     insertions: the number of base bytes to copy first, a length (both uvarints), and that many bytes
//
// The checksum exposes a result that was replaced after the patch was made, and a patch that had no room for its
// insertions. Patches are stored, so this format, the bases and formatResult must not change.

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"strings"
	"unicode/utf16"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

const (
	patchHeaderBytes = 5
	deflatedBit      = 0x80
	// minDeflatedBytes is the size from which insertions are worth the memory of a compressor.
	minDeflatedBytes = 128
	// maxInsertionBytes exceeds the encoded insertions of any output that fits in a result.
	maxInsertionBytes = 4 * MaxResultBytes
)

// htmlUnescaper reverses the escapes that a node adds to JSON. Its first pair skips an escaped backslash.
var htmlUnescaper = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u2028`, "\u2028", `\u2029`, "\u2029")

// htmlRemover deletes the characters that JSON may have with and without an escape.
var htmlRemover = strings.NewReplacer("<", "", ">", "", "&", "", "\u2028", "", "\u2029", "")

// replacementRemover deletes U+FFFD, which may stand for other bytes of the output.
var replacementRemover = strings.NewReplacer("\ufffd", "", `\ufffd`, "")

// bases are the ways in which a command may have printed a result. The last one fits every output.
var bases = []func(result json.RawMessage) string{
	resultText,
	escapedJSON,
	compactJSON,
	func(result json.RawMessage) string { return utf16Text(result, binary.LittleEndian) },
	func(result json.RawMessage) string { return utf16Text(result, binary.BigEndian) },
	func(result json.RawMessage) string { return htmlRemover.Replace(compactJSON(result)) },
	func(json.RawMessage) string { return "" },
}

// compactJSON returns the same text for a worker's result and for a node's encoding of it.
func compactJSON(result json.RawMessage) string {
	var compact bytes.Buffer
	if json.Compact(&compact, result) != nil {
		return ""
	}
	return htmlUnescaper.Replace(compact.String())
}

func escapedJSON(result json.RawMessage) string {
	var escaped bytes.Buffer
	json.HTMLEscape(&escaped, []byte(compactJSON(result)))
	return escaped.String()
}

func resultText(result json.RawMessage) string {
	line := compactJSON(result)
	_ = json.Unmarshal(result, &line) // only a string replaces it
	return line
}

func utf16Text(result json.RawMessage, order binary.AppendByteOrder) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(replacementRemover.Replace(resultText(result)))) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

// baseOf returns the base with the given index.
func baseOf(index int, result json.RawMessage) string {
	return replacementRemover.Replace(bases[index](result))
}

// formatResult returns the output of a task without a patch: a string's text or compact JSON, and a newline.
func formatResult(result json.RawMessage) string {
	if len(result) == 0 {
		return ""
	}
	return resultText(result) + "\n"
}

// outputPatch returns the patch that turns a result into an output, or "" if none is needed.
func outputPatch(result json.RawMessage, output []byte) string {
	if len(result) > 0 && text.JSON(result) != nil { // the node rejects the result
		result = nil
	}
	served := text.Within(result)
	if formatResult(served) == string(output) {
		return ""
	}
	patch := binary.BigEndian.AppendUint32([]byte{0}, crc32.ChecksumIEEE(output))
	for index := range bases {
		if insertions, ok := findInsertions(baseOf(index, served), output); ok {
			patch[0] = byte(index)
			patch = appendInsertions(patch, insertions)
			break
		}
	}
	// The node's limit depends on the result that it receives, which may have been compacted.
	if base64.RawStdEncoding.EncodedLen(len(patch)) > api.MaxOutputPatchBytes(min(len(result), len(compactJSON(result)))) {
		patch = patch[:patchHeaderBytes]
	}
	return base64.RawStdEncoding.EncodeToString(patch)
}

// findInsertions returns the insertions that turn base into output, if base is a subsequence of output.
func findInsertions(base string, output []byte) (insertions []byte, ok bool) {
	for {
		same := 0
		for same < min(len(base), len(output)) && base[same] == output[same] {
			same++
		}
		base = base[same:]
		output = output[same:]
		if len(output) == 0 {
			return insertions, base == ""
		}
		inserted := len(output)
		if base != "" {
			inserted = bytes.IndexByte(output, base[0])
		}
		if inserted < 0 {
			return nil, false
		}
		insertions = binary.AppendUvarint(insertions, uint64(same))
		insertions = binary.AppendUvarint(insertions, uint64(inserted))
		insertions = append(insertions, output[:inserted]...)
		output = output[inserted:]
	}
}

func appendInsertions(header, insertions []byte) []byte {
	if len(insertions) < minDeflatedBytes {
		return append(header, insertions...)
	}
	header[0] |= deflatedBit
	patch := bytes.NewBuffer(header)
	w, _ := flate.NewWriter(patch, flate.DefaultCompression) // the level is valid
	_, _ = w.Write(insertions)                               // a buffer accepts every write
	_ = w.Close()
	return patch.Bytes()
}

// RestoreOutput returns a command's output, given the Result and OutputPatch of its task. Without a patch, that is a
// string's text or compact JSON, and a newline. It returns the same, and false, if the patch does not restore the output.
func RestoreOutput(result json.RawMessage, patch string) (output string, ok bool) {
	if patch == "" {
		return formatResult(result), true
	}
	if output, ok := applyPatch(result, patch); ok {
		return string(output), true
	}
	return formatResult(result), false
}

func applyPatch(result json.RawMessage, encoded string) (output []byte, ok bool) {
	patch, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil || len(patch) < patchHeaderBytes || int(patch[0]&^deflatedBit) >= len(bases) {
		return nil, false
	}
	insertions := patch[patchHeaderBytes:]
	if patch[0]&deflatedBit != 0 {
		insertions, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(insertions)), maxInsertionBytes))
		if err != nil {
			return nil, false
		}
	}
	base := baseOf(int(patch[0]&^deflatedBit), result)
	for rest := bytes.NewBuffer(insertions); rest.Len() > 0; {
		same, err := binary.ReadUvarint(rest)
		if err != nil || same > uint64(len(base)) {
			return nil, false
		}
		inserted, err := binary.ReadUvarint(rest)
		if err != nil || inserted > uint64(rest.Len()) {
			return nil, false
		}
		output = append(append(output, base[:same]...), rest.Next(int(inserted))...)
		base = base[same:]
	}
	output = append(output, base...)
	return output, crc32.ChecksumIEEE(output) == binary.BigEndian.Uint32(patch[1:])
}
