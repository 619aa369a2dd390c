name: Bug report
description: Something does not work as the documentation says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        If two callers held the same lock, or a secret appeared in some output, please do not open a public issue.
        Use "Report a vulnerability" on this repository's Security page instead, as SECURITY.md explains.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Say what you expected and what happened instead. Include the whole error message, if there is one.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: A short program is best. Include the options that you pass to quorlock, without any passwords.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of doctor
      description: >-
        Run `npx quorlock doctor` where your service runs, with the same nodes and key prefix. The output names your
        servers, so replace any names that are private. If you cannot run the command, say why.
      render: text
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      value: |
        - quorlock:
        - Node.js:
        - Operating system and processor:
        - Redis or Valkey, and the managed service if you use one:
        - NestJS, if you use it:
    validations:
      required: true
