// Recognizes the errors with which database, gRPC, AWS and MCP clients report an unavailable service.
//
// The clients are no dependencies, so their errors are recognized by class names and codes. ../../clients has the tests.

/** SQLSTATE: connection failures, too many connections, and a server that stops or starts. */
const postgresStates = new Set<unknown>(["08000", "08001", "08003", "08006", "08007", "53300", "57P01", "57P02", "57P03", "57P05"]);
const postgresJsCodes = new Set<unknown>(["CONNECTION_CLOSED", "CONNECT_TIMEOUT"]);
/** Too many connections, a shutdown, and connections that the server has ended. */
const mysqlNumbers = new Set<unknown>([1040, 1053, 1203, 1927, 2002, 2003, 2006, 2013, 4031]);
const redisClasses = new Set<unknown>([
  "SocketClosedUnexpectedlyError", "ConnectionTimeoutError", "SocketTimeoutError", "ClientOfflineError", "RootNodesUnavailableError",
  "MaxRetriesPerRequestError", "ClusterAllFailedError",
]);
const redisReplyClasses = new Set<unknown>(["ReplyError", "ErrorReply", "SimpleError", "BlobError"]);
const redisReplyCodes = new Set<unknown>(["LOADING", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN"]);
/** AWS sends most of them with status 400. */
const awsCodes = new Set<unknown>([
  "Throttling", "ThrottlingException", "ThrottledException", "RequestThrottled", "RequestThrottledException", "TooManyRequestsException",
  "ProvisionedThroughputExceededException", "RequestLimitExceeded", "EC2ThrottledException", "RequestTimeout", "RequestTimeoutException",
]);
const grpc = { deadlineExceeded: 4, unavailable: 14 };
const mcp = { connectionClosed: -32000, requestTimeout: -32001 };

const classOf = (thrown: unknown): unknown => Object(thrown).constructor?.name;

function grpcCodeOf(thrown: unknown): unknown {
  const { code, details, metadata } = Object(thrown);
  return typeof details === "string" && typeof metadata?.getMap === "function" ? code : undefined;
}

export function isServiceUnavailable(thrown: unknown): boolean {
  const { name, code, errno, severity, sqlState, message, $metadata } = Object(thrown);
  if (severity !== undefined) return postgresStates.has(code);
  if (postgresJsCodes.has(code)) return errno === code;
  if (code === "PROTOCOL_CONNECTION_LOST") return true; // mysql2
  if (sqlState !== undefined) return mysqlNumbers.has(errno);
  if ($metadata) return awsCodes.has(name);
  if (name === "McpError") return code === mcp.connectionClosed;
  if (classOf(thrown) === "SseError") return code === undefined; // there was no response
  if (redisReplyClasses.has(classOf(thrown))) return redisReplyCodes.has(message.split(" ", 1)[0]); // the protocol's error code
  return redisClasses.has(classOf(thrown)) || grpcCodeOf(thrown) === grpc.unavailable;
}

/** For an error without a failure status, returns whether its call may have begun. gRPC reports a refused connection like
 * a broken one, and such an error of AWS is an event of a stream. */
export function isBrokenCall(thrown: unknown): boolean {
  const { name, code, $metadata } = Object(thrown);
  if (name === "McpError") return code === mcp.connectionClosed;
  return $metadata ? awsCodes.has(name) : grpcCodeOf(thrown) === grpc.unavailable;
}

export function isClientTimeout(thrown: unknown): boolean {
  const { name, code, data, $metadata } = Object(thrown);
  if ($metadata) return name === "TimeoutError";
  if (name === "McpError") return code === mcp.requestTimeout && data?.timeout !== undefined; // the caller's abort has the same code
  return grpcCodeOf(thrown) === grpc.deadlineExceeded;
}

/** Returns the HTTP status in an error or a response, or 0. */
export function statusOf(thrown: unknown): number {
  const { status, statusCode, response, $metadata, code } = Object(thrown);
  const isMcpTransport = classOf(thrown) === "StreamableHTTPError" || classOf(thrown) === "SseError";
  return [status, statusCode, response?.status, response?.statusCode, $metadata?.httpStatusCode, isMcpTransport && code].find(Number.isInteger) ?? 0;
}

/** Whether the error says that the caller's timeout or signal has ended an MCP request or a fetch. */
export function isGivenUp(thrown: unknown): boolean {
  const { name, code } = Object(thrown);
  return name === "McpError" ? code === mcp.requestTimeout : name === "AbortError" || name === "TimeoutError";
}
