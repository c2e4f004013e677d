package node

// outside covers webhooks, remote agents, credentials and autonomy.

func (d *described) outside() {
	e, s := listen(d.t), newStranger(d.t)
	d.call(403, "put_webhook", "PUT /v1/webhooks/w", `{"url":"`+e.URL+`"}`)
	d.call(200, "allow_host", "PUT /v1/webhook_hosts/127.0.0.1", "")
	d.call(200, "put_webhook", "PUT /v1/webhooks/w", `{"url":"`+e.URL+`","events":["complete"],"states":["completed"]}`)
	d.call(200, "test_webhook", "POST /v1/webhooks/w/test", "")
	d.call(200, "list_webhooks", "GET /v1/webhooks", "")
	d.call(204, "remove_webhook", "DELETE /v1/webhooks/w", "")
	d.call(404, "remove_webhook", "DELETE /v1/webhooks/w", "")
	d.call(200, "add_remote_agent", "POST /v1/agents/remote", `{"url":"`+s.URL+`","agent_id":"elsewhere","token":"hers"}`)
	d.call(204, "deregister_agent", "DELETE /v1/agents/elsewhere", "")
	d.call(204, "forbid_host", "DELETE /v1/webhook_hosts/127.0.0.1", "")
	d.call(200, "list_credentials", "GET /v1/credentials", "")
	d.call(200, "set_autonomy", "PUT /v1/fleets/f/autonomy", `{"tier":"trusted"}`)
	d.call(200, "get_autonomy", "GET /v1/fleets/f/autonomy", "")
	d.call(204, "remove_autonomy", "DELETE /v1/fleets/f/autonomy", "")
}
