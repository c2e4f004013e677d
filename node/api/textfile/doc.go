// Package textfile reads text files in the encodings that common tools write: UTF-8 with or without
// a byte-order mark (Notepad, Excel) and UTF-16 (PowerShell's > operator), with either line ending.
//
// [NewReader] converts all of these to UTF-8. [Read] converts a whole file. It rejects legacy code
// pages, which cannot be identified from the content, and reports the line and byte.
package textfile
