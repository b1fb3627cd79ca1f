self-hosted-runner:
  labels: [strongroom-review, strongroom-upgrade]
config-variables: [STRONGROOM_ENDPOINT]
