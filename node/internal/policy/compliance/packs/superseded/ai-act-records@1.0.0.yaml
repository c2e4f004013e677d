# To start from: records and people behind high-risk AI systems, in the direction of
# Regulation (EU) 2024/1689. It is no legal advice, and following it proves no
# conformity. Copy it, change the ID, and have those decide who answer for it.
# Articles 19(1) and 26(6) want logs kept for at least six months: see
# quorate ledger retention --records.
pack: ai-act-records
version: 1.0.0
title: Records and oversight of high-risk AI systems
regulation: EU AI Act
rules:
  - id: system-is-named
    title: The record says which system acted
    regulation_ref: AI Act Art. 12(2)
    trigger: {data_classification: [high_risk, biometric]}
    validations:
      - {field: input.system_id, exists: true}
    message: an action of a high-risk system names the system (input.system_id)
    evidence: [input.system_id]

  - id: person-oversees
    title: A person can stop it
    regulation_ref: AI Act Art. 14(1)
    trigger: {verbs: ["decide:*", "score:*", "reject:*"], data_classification: [high_risk]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a person looks at what a high-risk system decides about people

  - id: match-is-recorded
    title: Biometric searches say what was searched
    regulation_ref: AI Act Art. 12(3)
    trigger: {verbs: ["identify:*"], data_classification: [biometric]}
    validations:
      - {field: input.reference_database, exists: true}
      - {field: input.sample_ref, exists: true}
    message: a search names the reference database and the input (input.reference_database, input.sample_ref)
    evidence: [input.reference_database, input.sample_ref]

  - id: match-is-confirmed
    title: Two people confirm a match before anything follows
    regulation_ref: AI Act Art. 14(5)
    trigger: {verbs: ["act-on-match:*"], data_classification: [biometric]}
    validations: [{cel: task.approvers >= 2}]
    on_violation: require_approval
    approvers: 2
    message: two people confirm a biometric match, each on their own
