# To start from: changes, access and data, in the direction of the Trust Services
# Criteria (2017). It is no legal advice and no audit. Copy it, change the ID, and have
# those decide who answer for it.
pack: soc2-basics
version: 1.0.0
title: Changes, access and confidential data
regulation: SOC 2
rules:
  - id: change-is-documented
    title: A change names its ticket
    regulation_ref: SOC 2 CC8.1
    trigger: {verbs: ["deploy:*", "migrate:*", "configure:*"]}
    validations:
      - {field: input.change_ref, exists: true}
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

  - id: access-is-approved
    title: Access is granted for a reason, by a person
    regulation_ref: SOC 2 CC6.3
    trigger: {verbs: ["grant:*"]}
    validations: [{cel: task.approvers >= 1 && has(task.description)}]
    on_violation: require_approval
    approvers: 1
    message: who grants access says why (description), and somebody approves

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
