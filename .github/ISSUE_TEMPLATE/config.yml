# GitHub itself links to SECURITY.md from the list of forms, so no contact link is needed for vulnerabilities.
# Blank issues stay enabled for questions.
blank_issues_enabled: true
