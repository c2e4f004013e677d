# An example in the direction of the GDPR: what an agent must say before it
# erases or exports personal data. It is no legal advice; copy it, change the
# ID, and have those decide who answer for it.
pack: gdpr-basics
version: 1.0.0
title: Erasure and export of personal data
regulation: GDPR
rules:
  - id: erasure-needs-request
    title: Erasure on a documented request
    regulation_ref: GDPR Art. 17(1)
    trigger: {verbs: ["erase:*", "delete:*"], data_classification: [personal, special_category]}
    validations:
      - {field: input.subject_ref, exists: true}
      - {field: input.request_id, exists: true}
      - field: input.legal_hold
        not_in: [true]
        message: the data is under a legal hold (Art. 17(3)); settle that first
    message: an erasure names the data subject (input.subject_ref) and the request (input.request_id)
    evidence: [input.request_id]

  - id: erasure-happens-once
    title: An erasure is never repeated blindly
    regulation_ref: GDPR Art. 5(1)(f)
    trigger: {verbs: ["erase:*", "delete:*"], data_classification: [personal, special_category]}
    validations: [{field: guarantee, equals: exactly_once}]
    on_violation: raise_level
    level: exactly_once
    message: erasures of personal data are done exactly_once, with verify or rollback

  - id: export-lawful-basis
    title: Export with a lawful basis
    regulation_ref: GDPR Art. 6(1)
    trigger: {verbs: ["export:*", "transfer:*"], data_classification: [personal, special_category]}
    validations:
      - field: input.legal_basis
        in: [consent, contract, legal_obligation, vital_interests, public_task, legitimate_interests]
    message: an export names its lawful basis (input.legal_basis)
    evidence: [input.legal_basis]

  - id: export-third-country
    title: Transfers outside the EEA are approved by a person
    regulation_ref: GDPR Art. 44
    trigger: {verbs: ["export:*", "transfer:*"], data_classification: [personal, special_category]}
    validations:
      - cel: has(task.input.destination_region) && task.input.destination_region in ["EU", "EEA"]
    on_violation: require_approval
    approvers: 1
    message: the destination is outside the EEA or unknown (input.destination_region)
    evidence: [input.destination_region]

  - id: export-special-category
    title: Special categories are approved by two people
    regulation_ref: GDPR Art. 9(2)
    trigger: {verbs: ["export:*", "transfer:*"], data_classification: [special_category]}
    validations: [{cel: task.approvers >= 2}]
    on_violation: require_approval
    approvers: 2
    message: special categories of personal data leave with the consent of two people

  - id: export-volume
    title: Large exports are worth a look
    regulation_ref: GDPR Art. 5(1)(c)
    severity: warning
    trigger: {verbs: ["export:*", "transfer:*"], data_classification: [personal, special_category]}
    validations: [{field: input.record_count, less_than: 100000}]
    message: more than 100,000 records, or their number is not given; is all of it needed?
