// Verifies a recorded delivery with each secret, and prints the results. Arguments: delivery as JSON, secrets.
import process from "node:process";
import { Webhook, WebhookVerificationError } from "standardwebhooks";

const { headers, body } = JSON.parse(process.argv[2]);
const results = process.argv.slice(3).map((secret) => {
  try {
    return new Webhook(secret).verify(body, headers).event_id;
  } catch (error) {
    if (error instanceof WebhookVerificationError) return "rejected";
    throw error;
  }
});
process.stdout.write(results.join(" "));
