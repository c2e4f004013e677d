# Example rules for changes, access and confidential data, based on the Trust Services Criteria (2017).
# This pack gives no legal advice. Copy it, change its ID, and review it with the people responsible for compliance.
pack: soc2-basics
version: 1.1.0
title: Changes, access and confidential data
regulation: SOC 2
# A task that a rule selects by class must have one of these classes.
data_classes: [public, internal, confidential]
rules:
  - id: change-is-documented
    title: A change names its ticket
    regulation_ref: SOC 2 CC8.1
    trigger: {verbs: ["deploy:*", "migrate:*", "configure:*"]}
    validations:
      - {field: input.change_ref, type: string}
    message: a change names the ticket that describes it (input.change_ref)
    evidence: [input.change_ref]

  - id: change-is-approved
    title: Somebody else approves a change
    regulation_ref: SOC 2 CC8.1
    trigger: {verbs: ["deploy:*", "migrate:*", "configure:*"]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a change is approved by somebody who did not ask for it

  - id: access-has-reason
    title: A grant states its reason
    regulation_ref: SOC 2 CC6.3
    trigger: {verbs: ["grant:*"]}
    validations: [{field: description, type: string}]
    message: a grant of access states its reason (description)

  - id: access-is-approved
    title: A person approves a grant
    regulation_ref: SOC 2 CC6.3
    trigger: {verbs: ["grant:*"]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a grant of access needs one approval

  - id: confidential-data-is-encrypted
    title: Confidential data leaves encrypted
    regulation_ref: SOC 2 CC6.7
    trigger: {verbs: ["export:*", "transfer:*"], data_classification: [confidential]}
    validations: [{field: input.encrypted, equals: true}]
    message: confidential data is encrypted on its way (input.encrypted)
    evidence: [input.encrypted]

  - id: disposal-happens-once
    title: Confidential data is disposed of once, provably
    regulation_ref: SOC 2 C1.2
    trigger: {verbs: ["erase:*", "delete:*"], data_classification: [confidential]}
    validations: [{field: guarantee, equals: exactly_once}]
    on_violation: raise_level
    level: exactly_once
    message: confidential data is erased exactly_once, with verify or rollback
