import type { ClientHttp2Stream } from "node:http2";
import { Http2SessionManager } from "@connectrpc/connect-node";

/** An HTTP/2 connection whose late errors do not end the process. After a ping timeout the
 * session emits its error only once the socket has closed, and abort() has removed the manager's
 * listener by then. The stream has already reported that error. */
export class Connection extends Http2SessionManager {
  override async request(...args: Parameters<Http2SessionManager["request"]>): Promise<ClientHttp2Stream> {
    const stream = await super.request(...args);
    stream.session?.on("error", () => {});
    return stream;
  }
}
