// Evaluates Jenkinsfiles with Groovy, and prints their variables, shell steps and published files as JSON.
// Only the directives that the examples use are defined, so any other is an error.

import groovy.json.JsonOutput

abstract class Jenkinsfile extends Script {
    Map params = [:]
    Map variables = [:]
    List scripts = []
    List published = []
    List path = []
    String stageName

    void block(String parent, String name, Closure body) {
        inside(parent)
        path.add(name)
        body()
        path.removeLast()
    }

    void inside(String parent) { assert (path ? path.last() : null) == parent }

    void pipeline(Closure body) { block(null, 'pipeline', body) }
    void agent(Closure body) { block('pipeline', 'agent', body) }
    void options(Closure body) { block('pipeline', 'options', body) }
    void parameters(Closure body) { block('pipeline', 'parameters', body) }
    void stages(Closure body) { block('pipeline', 'stages', body) }
    void post(Closure body) { block('pipeline', 'post', body) }
    void steps(Closure body) { block('stage', 'steps', body) }
    void always(Closure body) { block('post', 'always', body) }

    void environment(Closure body) {
        block('pipeline', 'environment', body)
        variables = binding.variables.collectEntries { name, value -> [name, value.toString()] }
    }

    void stage(String name, Closure body) {
        stageName = name
        block('stages', 'stage', body)
    }

    void label(String name) { inside('agent') }
    void timeout(Map limit) { inside('options') }
    void disableConcurrentBuilds() { inside('options') }
    void string(Map parameter) { inside('parameters'); params[parameter.name] = parameter.defaultValue }
    void sh(String script) { inside('steps'); scripts.add([stageName, script]) }
    void junit(Map files) { inside('always'); published.add(files.testResults) }
    void archiveArtifacts(Map files) { inside('always'); published.add(files.artifacts) }
}

def configuration = new org.codehaus.groovy.control.CompilerConfiguration(scriptBaseClass: Jenkinsfile.name)
println JsonOutput.toJson(args.collect { file ->
    def script = new GroovyShell(this.class.classLoader, new Binding(), configuration).parse(new File(file).text)
    script.run()
    [env: script.variables, steps: script.scripts, published: script.published]
})
