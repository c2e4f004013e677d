// Package goldenfile compares encodings with files of "name hex" lines. The flag -golden adds the missing lines.
package goldenfile
