// Shows what a pull request would change in the cluster, and rehearses failures. Use it in a multibranch project.
// The manual is docs/integrations/pipelines.md in Strongroom's source tree.
pipeline {
    agent { label 'strongroom-review' }
    options {
        timeout(time: 30, unit: 'MINUTES')
    }
    environment {
        STRONGROOM_IDENTITY = '/var/lib/ci/strongroom-review'
    }
    stages {
        stage('Plan') {
            steps {
                sh '''#!/bin/bash
                    set -euo pipefail
                    rm -rf reports
                    mkdir reports
                    strongroom apply strongroom.toml --plan | tee reports/plan.txt
                '''
            }
        }
        stage('Simulate') {
            steps {
                sh 'strongroom simulate scenario.toml --html reports/simulation.html'
            }
        }
    }
    post {
        always {
            archiveArtifacts artifacts: 'reports/*', allowEmptyArchive: true
        }
    }
}
