"""A typed grammar of everyday Cypher, whose results depend on neither row order nor the plan.

No expression can fail, floats add exactly, and lists are collected in sorted order. In a template,

- ``#int`` is a phrase of the rule ``int``,
- ``@node`` is a variable of that type; without one in scope, the template is not chosen,
- ``?n`` is a new variable, of the type that ``VARIABLES`` gives its letter, and
- ``;`` brings the new variables before it into scope.
"""

from typing import Final

from tests.oracle.templates import lines

__all__ = ["PARAMETERS", "RULES", "VARIABLES"]

PARAMETERS: Final = {
    "id": 3,
    "name": "Bo",
    "ids": [1, 2, 2, 7, 40],
    "nothing": None,
    "fields": {"age": 30, "city": "Oslo", "score": None},
    "rows": [{"id": 2, "name": "Al"}, {"id": 50, "name": "Zoë"}, {"id": 50}, {"id": 51, "age": 5}],
}
VARIABLES: Final = {
    **dict.fromkeys("nmo", "node"),
    **dict.fromkeys("ij", "int"),
    "r": "rel",
    "s": "str",
    "p": "path",
    "q": "rels",
    "g": "nodes",
    "h": "nodes",
    "w": "row",
}

_EXPRESSIONS: Final = {
    "int": """
        «0¦1¦2¦3¦5¦-1¦30¦$id»
        @int
        @int
        @node.«id¦age»
        @node.«id¦age»
        @rel.«id¦weight»
        @row.«id¦age»
        length(@path)
        size(«@rels¦@nodes»)
        @node.born.«year¦month»
        (#int «+¦-¦*» #int)
        (#int «/¦%» «2¦3»)
        «abs(#int)¦size(#str)¦size(#ints)¦toInteger(#float)¦coalesce(#int, #int)»
        «head(#ints)¦last(#ints)¦#ints[«0¦1¦-1»]¦nullIf(#int, #int)¦size(«keys¦labels»(@node))»
        CASE «WHEN #bool¦#int WHEN «1¦2, 3¦> 2¦IS NULL»» THEN #int« ELSE #int¦» END
        reduce(?i = 0, ?j IN #ints |; ?i + #int)
        COUNT { (@node)#hop(?n#label);#where }
        size([(@node)#hop(?n#label);#where | ?n])
        size([@path = (@node)#hop() | 1])
        «startNode¦endNode»(@rel).id
    """,
    "float": """
        «0.5¦2.0¦3.25»
        @float
        @node.score
        «(#float «+¦-» #int)¦(#float / 2)¦toFloat(#int)¦coalesce(#float, 1.5)¦floor(#float)»
    """,
    "str": """
        «'Al'¦'o'¦'Oslo'¦''¦'red'¦$name»
        @str
        @node.«name¦city»
        @node«.name¦['city']¦.tags[0]»
        @row.name
        type(@rel)
        «toLower¦toUpper¦trim¦reverse»(#str)
        «(#str + #str)¦toString(«#int¦#date¦#bool»)¦left(#str, 2)¦replace(#str, 'o', '0')»
        «coalesce(#str, #str)¦CASE WHEN #bool THEN #str ELSE #str END»
    """,
    "date": """
        date('1992-01-31')
        @date
        @node.born
        (#date + duration('«P1M¦P400D»'))
    """,
    "bool": """
        «true¦true¦false¦($nothing = 1)»
        @bool
        @node.active
        (@node.«id¦age» «=¦<¦>¦>=¦<>» «2¦5¦30¦$id¦30.0¦4.5»)
        (@node.«name¦city» «=¦>¦STARTS WITH¦CONTAINS¦ENDS WITH» «'Al'¦'o'¦'Oslo'¦$name»)
        (@node.«age¦name¦score¦tags» IS «NOT ¦»NULL)
        (@node:«Person¦Admin¦Person&!Admin¦Firm|Admin¦%»)
        (@rel«:KNOWS¦:!LIKES¦.weight > 1¦.weight = 2»)
        (@node «=¦<>» @node)
        «(@node IN @nodes)¦(@rel IN @rels)¦(@rel <> @rel)¦(@node IS «NOT ¦»NULL)»
        (#int «=¦<>¦<¦<=¦>¦>=» «#int¦#int¦#float»)
        «(#int < #int <= #int)¦(#date «<¦>=» #date)¦(#ints «=¦<>» #ints)¦(#str =~ '[A-Ca-c].*')»
        (#str «=¦<>¦<¦STARTS WITH¦CONTAINS» #str)
        «(#int IN #ints)¦(@node.id IN #ints)¦(#str IN @node.tags)¦(#int IS :: INTEGER NOT NULL)»
        (#bool «AND¦OR¦OR¦XOR» #bool)
        (NOT #bool)
        «any¦all¦none»(«?i IN #ints¦?n IN #nodes¦?r IN #rels» WHERE; #bool)
        EXISTS { «MATCH ¦»(@node)#hop(?n#label);#where }
        exists((@node)#hop(«#label¦@node»))
    """,
    "ints": """
        «[1, 2, 3]¦[2, null, 2]¦range(0, 6, 2)¦$ids¦range(1, 0)»
        @ints
        «[#int, #int]¦(#ints + #ints)¦#ints[«1..¦..2¦-2..»]¦reverse(#ints)»
        [«?i IN #ints¦?n IN #nodes¦?r IN #rels»;#where | #int]
        COLLECT { MATCH (@node)#hop(?n#label);#where RETURN «DISTINCT ¦»#int AS ?i
        … ORDER BY ?i« DESC¦»« LIMIT 2¦» }
    """,
    "nodes": "@nodes \n nodes(@path) \n [@node, @node]",
    "rels": "@rels \n relationships(@path) \n [@rel]",
    "map": """
        $fields
        @map
        properties(«@node¦@rel»)
        @node {«.*¦.name, .age¦.id, extra: #int¦.*, name: #str»}
        {number: #int, inner: {text: #str, list: #ints}}
    """,
    "int_aggregate": """
        count(*)
        count(«DISTINCT ¦»«@node¦@rel¦@path¦#str¦#int»)
        «sum¦min¦max»(«DISTINCT ¦¦»#int)
        «size(collect(«DISTINCT ¦»#str))¦count(*) + sum(#int)¦percentileDisc(#int, 0.5)»
        toInteger(avg(«#int¦#float») * 100 + 0.123456)
    """,
    "float_aggregate": "«min¦max»(#float) \n toFloat(sum(#float))",
    "str_aggregate": "«min¦max»(#str)",
}

_READS: Final = {
    "label": "«¦¦¦¦:Person¦:Person¦:«Firm¦Admin¦Person&Admin»»",
    "filter": "«#label¦#label¦:Person {«id: «1¦2¦$id¦@int¦@row.id»¦name: «$name¦@str»¦age: 30»}»",
    "type": "«¦¦:KNOWS¦:KNOWS¦:LIKES¦:KNOWS|WORKS_AT»",
    "hop": "«-[#type]->¦<-[#type]-¦-[#type]-¦-[#type*«1..2¦0..1¦2»]->»",
    "start": "(?o#filter) \n (@node) \n (@node) \n (@node#label)",
    "where": "«¦ WHERE #bool»",
    "optional": "«¦¦¦OPTIONAL »",
    "read": """
        #optional MATCH (?n#filter);#where
        MATCH (?n:«Person|Firm¦!Admin¦Person&!Admin¦$('Person')¦Person»; WHERE #bool)
        #optional MATCH #start«-[?r#type]->¦<-[?r#type]-¦-[?r#type]-»(?n#label);#where
        #optional MATCH #start-[?r#type« {weight: 2}¦ WHERE ?r.weight < 3¦»]->(?n#label);#where
        #optional MATCH «?p = ¦¦»#start#hop(?n#label)#hop(«?m#label¦@node»);#where
        #optional MATCH #start#hop(?n), (?n)-[?r#type]->(«?m¦@node»);#where
        #optional MATCH (@node)«#hop¦-[?r]-»(@node)
        MATCH (?n)-[@rel]-«>¦»(?m)
        MATCH (?n#label) WHERE «NOT ¦»(?n)#hop(«#label¦@node»);« OR #bool¦ AND #bool¦»
        MATCH (?n:Person), (?m#label) WHERE ?n.«age = ?m.age¦city = ?m.city¦id = ?m.id + 1»
        #optional MATCH «?p = ¦»#start-[«?q¦»#type*«..2¦0..2¦2..3»]-«>¦>¦»(?n#filter);#where
        #optional MATCH «?p = ¦»#start-[?q#type]->{«1,2¦0,2¦2»}(?n#label);#where
        MATCH «?p = ¦»#start ((?g)-[?q#type]-«>¦»(?h#label) WHERE «?g.id < ?h.id¦?q.weight > 1»)
        …{«0¦1»,3} (?n);#where
        MATCH ?p = «ALL SHORTEST¦SHORTEST 2 GROUPS» #start-[#type]->{1,4}(?n#filter);#where
        MATCH «ANY¦ANY SHORTEST¦SHORTEST 2» #start-[#type]->+(?n#label)
        MATCH (?n#filter) MATCH (?m#filter) WHERE ?n <> ?m WITH * SKIP 0
        … #optional MATCH «¦(?n)#hop(), ¦allShortestPaths((?m)-[*..3]-(?n)), »
        …?p = allShortestPaths((?n)-[#type*..4]-«>¦»(?m))
        UNWIND «#ints AS ?i¦#ints AS ?i¦@node.tags AS ?s¦$rows AS ?w¦#nodes AS ?n¦#rels AS ?r»
        WITH *, «#int AS ?i¦#str AS ?s»;#where
    """,
}

_WRITES: Final = {
    "key": "coalesce(«@int¦@row.id¦@node.born.month¦@node.id¦$id¦60», 0)",
    "create": """
        CREATE (?n«:Note¦:Note:Admin¦:Person¦» «{age: #int, name: #str}¦$fields¦{born: #date}»)
        CREATE (?n:Person {id: #key + «0¦100»})
        CREATE «?p = ¦»(@node)-[?r:«KNOWS¦LIKES» {weight: #int}]->(«@node¦?n:Note {name: #str}»)
        MERGE (?n:«Person¦Note¦Firm» {id: #key})« ON CREATE SET ?n.age = 1¦»
        …« ON MATCH SET ?n.age = ?n.age + 1¦ ON MATCH SET ?n:Admin¦»
        MERGE (?n:Person {id: #key}) MERGE (@node)-[?r:KNOWS]->(?n)
        MERGE (@node)-[?r:«KNOWS¦LIKES»« {weight: 2}¦»]->(«@node¦?n:Note {id: #key}»)
        …« ON CREATE SET ?r.id = 0¦»« ON MATCH SET ?r.id = ?r.id + 1¦»
    """,
    "change": """
        SET @node.«age = «7¦null¦$id¦@node.id * 2»¦name = «$name¦@node.city»¦tags = ['x', 'y']»
        SET @node.visits = coalesce(@node.visits, 0) + 1«, @node:Admin¦, @node.active = true¦»
        SET @node «+=¦+=¦=» «$fields¦{}¦{name: 'Cy', age: null}¦{age: @node.id, id: @node.id}»
        «SET¦REMOVE» @node:«Admin¦Admin:Firm¦Note¦$('Admin')»
        REMOVE @node.«age¦name¦tags»«, @node.city¦, @node:Person¦»
        SET @rel«.weight = «1¦null¦@rel.weight + 1»¦ += {weight: 2, id: null}¦ = {weight: 3}»
        REMOVE @rel.weight
        FOREACH (?n IN #nodes | SET ?n«.active = false¦:Admin»)
        FOREACH (?r IN #rels | SET ?r.weight = ?r.weight + 1)
    """,
    "delete": """
        «DETACH ¦DETACH ¦»DELETE @node«, @rel¦, @node¦»
        DELETE @rel
        DETACH DELETE @path
        FOREACH (?r IN #rels | DELETE ?r)
    """,
    "after": """
        «¦RETURN count(*)¦WITH count(*) AS rows MATCH (n)«--()¦» RETURN rows, n»
        WITH * MATCH (@node:«Person¦Admin|Firm¦!Admin») RETURN count(*)
        WITH * RETURN «properties(@node)¦@node {.*}¦size(keys(@node))¦@node:Person¦@rel {.*}»
        SET «@node.active = true¦@node += {age: 7}¦@rel.weight = 5»
    """,
    "loop": """
        FOREACH (?i IN «$ids¦range(1, 2)¦CASE WHEN @node.id > 3 THEN [1] ELSE [] END» |;
        … «MERGE (:Note {id: ?i})¦CREATE (:Note {id: ?i})¦MERGE (@node)-[:LIKES]->(:Note {id: ?i})»)
    """,
}

RULES: Final = {name: lines(text) for name, text in (_EXPRESSIONS | _READS | _WRITES).items()}
