import java.nio.file.Path;
import org.neo4j.dbms.api.DatabaseManagementServiceBuilder;
import org.neo4j.server.CommunityBootstrapper;
import org.neo4j.server.NeoBootstrapper;

/** Runs Neo4j in a folder until standard input closes, so that it cannot outlive its parent. */
public class Server {
    public static void main(String[] arguments) throws Exception {
        var home = Path.of(arguments[0]);
        var out = System.out; // the HTTP server replaces it
        Runnable stop = () -> {}; // the HTTP server stops in a shutdown hook
        if (arguments.length > 1) {
            String[] options = {"--home-dir=" + home, "--config-dir=" + home, "--console-mode"};
            if (NeoBootstrapper.start(new CommunityBootstrapper(), options) != 0) System.exit(1);
        } else {
            var builder = new DatabaseManagementServiceBuilder(home);
            stop = builder.loadPropertiesFromFile(home.resolve("neo4j.conf")).build()::shutdown;
        }
        out.println("ready");
        System.in.readAllBytes();
        stop.run();
        System.exit(0);
    }
}
