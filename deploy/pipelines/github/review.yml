# Shows what a pull request would change in the cluster, and rehearses failures.
# Copy it to .github/workflows/. The manual is docs/integrations/pipelines.md in Strongroom's source tree.
name: Review the backup configuration

on:
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  review:
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: [self-hosted, strongroom-review]
    timeout-minutes: 30
    env:
      STRONGROOM_ENDPOINT: ${{ vars.STRONGROOM_ENDPOINT }}
      STRONGROOM_IDENTITY: /var/lib/ci/strongroom-review
    steps:
      - uses: actions/checkout@v4

      - name: Plan
        run: |
          mkdir -p reports
          strongroom apply strongroom.toml --plan | tee reports/plan.txt

      - name: Simulate
        run: strongroom simulate scenario.toml --html reports/simulation.html

      - name: Publish the reports
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: strongroom-review
          path: reports/
