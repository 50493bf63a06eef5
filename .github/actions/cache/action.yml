name: Keep the archives of .ci/cache between runs
description: An entry is uploaded by the first job that saves it and passes.

runs:
  using: composite
  steps:
    - id: keys
      shell: bash
      run: |
        echo "OXETCD_CACHE=/var/cache/oxetcd" >>"$GITHUB_ENV"
        for entry in peers debug optimized release; do
          key=$(.ci/cache key "$entry")
          echo "$entry=$key" >>"$GITHUB_OUTPUT"
        done
    - uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        key: ${{ steps.keys.outputs.peers }}
        path: /var/cache/oxetcd/peers-*
    - uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        key: ${{ steps.keys.outputs.debug }}
        path: /var/cache/oxetcd/debug-*
    - uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        key: ${{ steps.keys.outputs.release }}
        path: /var/cache/oxetcd/release-*
    - uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306 # v5.0.3
      with:
        key: ${{ steps.keys.outputs.optimized }}
        path: /var/cache/oxetcd/optimized-*
