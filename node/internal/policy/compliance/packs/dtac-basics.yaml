# Example rules for clinical data, based on section C of the NHS Digital Technology Assessment Criteria, form 2.0.
# This pack gives no legal advice. Copy it, change its ID, and review it with the people responsible for compliance.
pack: dtac-basics
version: 1.1.0
title: Clinical safety and data protection (DTAC form 2.0)
regulation: NHS DTAC
# A task that a rule selects by class must have one of these classes.
data_classes: [public, internal, confidential, clinical]
rules:
  - id: hazards-are-known
    title: A clinical change belongs to a safety case
    regulation_ref: DTAC C1 (form 2.0), DCB0129, DCB0160
    trigger: {verbs: ["deploy:*", "modify:*", "migrate:*"], data_classification: [clinical]}
    validations:
      - {field: input.safety_case_ref, type: string}
    message: a change of clinical data or software names its safety case (input.safety_case_ref)
    evidence: [input.safety_case_ref]

  - id: safety-officer-approves
    title: The clinical safety officer approves it
    regulation_ref: DTAC C1.2.5 (form 2.0)
    trigger: {verbs: ["deploy:*", "modify:*", "migrate:*"], data_classification: [clinical]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: the clinical safety officer, or who stands in, approves

  - id: clinical-change-happens-once
    title: A clinical change is never repeated blindly
    regulation_ref: DTAC C1 (form 2.0), DCB0129, DCB0160
    trigger: {verbs: ["modify:*"], data_classification: [clinical]}
    validations: [{field: guarantee, equals: exactly_once}]
    on_violation: raise_level
    level: exactly_once
    message: clinical data is changed exactly_once, with verify or rollback

  - id: impact-was-assessed
    title: Patient data is used under an assessment
    regulation_ref: DTAC C2 (form 2.0)
    trigger: {verbs: ["export:*", "transfer:*", "share:*"], data_classification: [clinical]}
    validations:
      - {field: input.dpia_ref, type: string}
      - {field: input.region, in: [uk]}
    message: it names the data protection impact assessment (input.dpia_ref), and stays in the UK (input.region)
    evidence: [input.dpia_ref, input.region]
