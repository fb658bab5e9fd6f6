# The routes of send.sh for a recorded database with branches.
routes:
  - topic: branched
    branches:
      - {name: delivered, destination: branched.delivered}
      - {name: paused, destination: branched.paused}
      - {name: retried, destination: branched.retried}
      - {name: blocked, destination: branched.blocked}
      - {name: dead, destination: branched.dead}
  - topic: retiring
    branches:
      - {name: kept, destination: retiring.kept}
      - {name: old, destination: retiring.old, retired: true}
  - topic: overruled
    branches:
      - {name: kept, destination: overruled.kept}
      - {name: skipped, destination: overruled.skipped, type: "order.*"}
  - topic: permitted
    branches:
      - {name: kept, destination: permitted.kept}
      - {name: new, destination: permitted.new}
  - topic: "*"
