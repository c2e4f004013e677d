// Package api defines the request and response types shared by the HTTP API, the Go client, the CLI
// and the embedded node. It has no behaviour beyond parsing and formatting, and imports no other
// Quorate package.
//
// List responses have a plural field and a next_cursor. Times are RFC 3339 in UTC, with millisecond
// precision. Numeric field names include their unit. An [Error] is RFC 9457 problem JSON with added
// layer, code and retry fields.
package api
