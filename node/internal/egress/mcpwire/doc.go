// Package mcpwire classifies the messages of the Model Context Protocol (MCP) that pass through the credential proxy.
// It does not use the MCP SDK, which a slim build omits.
//
// The proxy forwards a message unchanged, so the server parses it again. [Parse] therefore accepts only a message that
// every JSON-RPC parser reads in the same way: one JSON object, without duplicate keys, with known and exactly spelt
// members, and with a known method. [Message.CheckHeaders] does the same for the headers that describe the body.
//
// A [Watcher] finds the outcome of a tool call in the server's response, in constant memory. [ToolError] and [RPCError]
// encode the proxy's own responses. An [EventReader] splits a stream, so that the proxy can edit and resume it.
package mcpwire
